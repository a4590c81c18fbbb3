/* Damages the simulated storage, and checks what the archive reports about its own health.
 *
 * A fault loses one object or all of them, makes one corrupt or unreadable, or moves about half of
 * them to a cold storage class. The leader's reports go to the real code that computes the recovery
 * point, the time up to which a restore is said to have all events. The oracles check that:
 *
 * - no damage is reported in a run that has no such faults;
 * - the undamaged objects reach the recovery point;
 * - after the faults, a restore reaches the last position, and the recovery point is recent;
 * - the scrub, which reads objects back, averages at most one object per interval.
 *
 * Runs in which a copy of the store writes to the same archive (has_fork) aren't checked here. */
#include "tests/sim/archive/world.h"

static void expect(struct world *world, bool holds, const char *what)
{
    if (!holds && world->failure == NULL)
        world->failure = what;
}

static void lose(struct world *world, size_t i)
{
    *stored_at(world, i) = *stored_at(world, stored_count(world) - 1);
    world->objects.len -= sizeof(struct stored);
}

/* Objects go cold only once, since a second time their repair would wait for a day. */
void health_damage(struct world *world)
{
    const uint64_t kind = draw(world, 8);
    if (kind < 3)
        lose(world, draw(world, stored_count(world)));
    else if (kind < 6)
        stored_at(world, draw(world, stored_count(world)))->damage =
            kind == 5 ? DAMAGE_UNREADABLE : DAMAGE_CORRUPT;
    else if (kind == 6)
        world->objects.len = 0;
    for (size_t i = 0; i < stored_count(world) && kind == 7 && !world->has_frozen; i++) {
        if (draw(world, 2) == 0 && stored_at(world, i)->damage == DAMAGE_NONE)
            stored_at(world, i)->damage = DAMAGE_COLD;
    }
    world->has_frozen |= kind == 7;
}

/* Returns what the scrub finds when it reads this object. PLANT_NO_TAG is a deliberate mistake: the
 * authentication tag isn't checked, so corruption goes unnoticed. */
enum damage health_fetch(const struct world *world, const struct object_name *name)
{
    for (size_t i = 0; i < stored_count(world); i++) {
        const struct stored *stored = stored_at(world, i);
        if (memcmp(&stored->object, name, sizeof *name) == 0)
            return PLANTED(world, PLANT_NO_TAG) && stored->damage == DAMAGE_CORRUPT
                       ? DAMAGE_NONE
                       : stored->damage;
    }
    return DAMAGE_MISSING;
}

/* Returns the position (in the global order) that a restore could reach with the undamaged objects,
 * or 0: the latest one that an object's name records, with no entry missing before it. */
static uint64_t restorable_position(const struct world *world)
{
    struct listing listing = {0};
    for (size_t i = 0; i < stored_count(world); i++) {
        if (stored_at(world, i)->damage == DAMAGE_NONE)
            listing_collect(&listing, stored_at(world, i)->name, 1, 0);
    }
    listing_sort(&listing);
    const struct listed *latest = listing_latest_cut(&listing, listing_gapless_idx(&listing));
    const uint64_t position = latest != NULL ? latest->name.position : 0;
    listing_release(&listing);
    return position;
}

/* Returns the last position that was committed before at_ms, or 0. */
static uint64_t position_by(const struct history *history, int64_t at_ms)
{
    uint64_t idx = history->last;
    while (idx > 0 &&
           (history->entries[idx].committed_ms >= at_ms || history->entries[idx].position == 0))
        idx--;
    return history->entries[idx].position;
}

static void tell_recovery_point(struct world *world, const struct rec_shipped_bucket *bucket)
{
    struct buf buckets = {0};
    struct buf note = {0};
    struct buf nodes = {0};
    rec_pack_shipped_bucket(&buckets, bucket);
    rec_pack_gossip_note(&note, &(struct rec_gossip_note){.buckets = buf_span(&buckets)});
    rec_pack_report_node(&nodes, &(struct rec_report_node){.alive = true, .note = buf_span(&note)});
    recovery_point_on_position(&world->point, world->histories[0].position, world->now_ms);
    recovery_point_on_cluster(&world->point, &(struct msg_cluster_reply){.nodes = buf_span(&nodes)},
                              1, world->now_ms, 0);
    buf_release(&buckets);
    buf_release(&note);
    buf_release(&nodes);
}

/* In a run with damage, the recovery point must be true only after a scrub has begun and ended
 * without further faults; a request may take effect up to IN_FLIGHT_MS_MAX after them. Reports of a
 * bucket that a split is still building (is_staged) don't count. */
void health_on_report(struct world *world, const struct shipper_report *report)
{
    if (world->has_fork || world->is_staged)
        return;
    expect(world, world->has_losses || report->damage[0] == '\0',
           "damage is reported that didn't happen");
    if (world->now_ms - world->point_told_ms < (world->has_faults ? 1 : 12) * (int64_t)INTERVAL_MS)
        return;
    world->point_told_ms = world->now_ms;
    tell_recovery_point(world, &report->bucket);
    if (world->has_faults)
        world->faults_until_ms = world->now_ms + IN_FLIGHT_MS_MAX;
    if (world->point.state == RECOVERY_KNOWN &&
        (!world->has_losses || report->scrubbed_ms > world->faults_until_ms))
        expect(world,
               restorable_position(world) >= position_by(&world->histories[0], world->point.at_ms),
               "a restore doesn't reach the recovery point");
}

/* Checks the state long after the faults. The recovery point is then updated only every 12
 * intervals (above), and the limit of 15 adds a margin to that. */
void health_at_rest(struct world *world)
{
    if (world->has_fork)
        return;
    expect(world, restorable_position(world) == world->histories[0].position,
           "damaged objects aren't uploaded again");
    expect(world,
           world->point.state == RECOVERY_KNOWN &&
               world->now_ms - world->point.at_ms <= 15 * (int64_t)INTERVAL_MS,
           "the recovery point is old, although the archive has everything");
    expect(world, world->fetches <= (uint64_t)world->now_ms / INTERVAL_MS,
           "the scrub reads more than one object per interval");
}

/* Checks the objects in the simulated storage against the true log, whatever the nodes believe.
 *
 * These invariants are checked at uploads, deletions, listings, reports and stops:
 *
 * - An entry that was stored stays stored, and the latest cut never goes back. A cut is a position
 *   up to which a restore gets all transactions.
 * - An entry's content stays for undo_ms after the first replica has emptied the entry.
 * - An object that names a cut ends exactly there, and its chain is that of its log.
 * - No object names a cut before the switch of a split, since a restore takes one as its proof.
 * - A prepare within a cut has its content, or the entry that settles it is stored too.
 * - After a leader has confirmed an erasure, no object or old version has the erased content, and
 *   every replica has compacted that far.
 * - A stop that is called complete leaves an archive from which its events can be restored.
 *
 * The last three functions check progress: one lasting fault holds up no other work, and without
 * faults the archive becomes complete and compact. Several checks are off in runs where the storage
 * loses objects (has_losses), or where a copy of the store writes to it too (has_fork).
 *
 * An object holds the entries in (after, last]. Its `edition` says how far its replica had
 * compacted, which *empties* erased, trimmed and settled entries. A prepare is the first phase of a
 * two-phase commit; the entry that settles it stores its events (parts). A chain is a running hash
 * of the log. */
#include "tests/sim/archive/world.h"

static void check_parts(struct world *world);

static void expect(struct world *world, bool holds, const char *what)
{
    if (!holds && world->failure == NULL)
        world->failure = what;
}

/* Returns the last entry of this history that the object covers. An object of the other history
 * counts only up to the fork. */
static uint64_t last_of(const struct world *world, const struct stored *stored, unsigned history)
{
    return stored->history == history
               ? stored->object.last
               : min_u64(stored->object.last, world->histories[1].shared_idx);
}

static void check_history(struct world *world, unsigned number)
{
    struct history *history = &world->histories[number];
    bool is_stored[ENTRIES_MAX + 1] = {0};
    bool has_content[ENTRIES_MAX + 1] = {0};
    uint64_t latest_cut = 0;
    for (size_t i = 0; i < stored_count(world); i++) {
        const struct stored *stored = stored_at(world, i);
        for (uint64_t idx = stored->object.after + 1; idx <= last_of(world, stored, number);
             idx++) {
            is_stored[idx] = true;
            has_content[idx] |= log_has_content(&history->entries[idx], stored->edition);
        }
        latest_cut = max_u64(latest_cut, stored->object.position);
    }
    for (uint64_t idx = 1; idx <= history->last; idx++) {
        const struct entry *entry = &history->entries[idx];
        const bool may_undo =
            entry->emptied_ms == 0 || world->now_ms < entry->emptied_ms + world->undo_ms;
        expect(world, is_stored[idx] || !entry->was_stored, "an entry has left the archive");
        expect(world, has_content[idx] || !entry->had_content || !may_undo || world->has_fork,
               "content has left the archive before undo_ms");
    }
    expect(world, latest_cut >= history->latest_cut || world->has_fork, "the cut has gone back");
}

/* Runs after each deletion. In a run with losses, a leader may delete an object in favour of one
 * that is lost, so entries may leave the archive. */
void oracle_on_change(struct world *world)
{
    for (unsigned i = 0; i < (world->has_fork ? 2U : 1U) && !world->has_losses; i++)
        check_history(world, i);
    check_parts(world);
}

/* Checks that the transactions up to the object's end are exactly those up to its position. */
static void check_cut(struct world *world, const struct stored *stored)
{
    const struct history *history = &world->histories[stored->history];
    const struct object_name *name = &stored->object;
    for (uint64_t idx = 1; idx <= history->last; idx++) {
        const uint64_t position = history->entries[idx].position;
        expect(world, position == 0 || (position <= name->position) == (idx <= name->last),
               "an object doesn't end at its cut");
    }
}

static bool has_content_anywhere(const struct world *world, uint64_t idx)
{
    for (size_t i = 0; i < stored_count(world); i++) {
        const struct stored *stored = stored_at(world, i);
        if (stored->object.after < idx && idx <= stored->object.last &&
            log_has_content(&world->histories[0].entries[idx], stored->edition))
            return true;
    }
    return false;
}

/* A restore to the latest cut finds each prepare with its content, or else its parts. */
static void check_parts(struct world *world)
{
    uint64_t end = 0;
    uint64_t cut_idx = 0;
    for (size_t i = 0; i < stored_count(world); i++) {
        const struct object_name *name = &stored_at(world, i)->object;
        end = max_u64(end, name->last);
        cut_idx = max_u64(cut_idx, name->position != 0 ? name->last : 0);
    }
    for (uint64_t idx = 1; idx <= cut_idx && !world->has_fork && !world->has_losses; idx++)
        expect(world,
               world->histories[0].entries[idx].settled_by <= end ||
                   has_content_anywhere(world, idx),
               "a cut has an emptied prepare without its parts");
}

static void check_erasures(struct world *world, const struct stored *stored)
{
    for (uint64_t idx = stored->object.after + 1; idx <= stored->object.last && !world->has_fork;
         idx++) {
        const struct entry *entry = &world->histories[0].entries[idx];
        expect(world,
               entry->erased_by == 0 || entry->erased_by > world->confirmed_idx ||
                   !log_has_content(entry, stored->edition),
               "an erasure is confirmed while an object has its content");
    }
}

void oracle_on_put(struct world *world, const struct stored *stored)
{
    struct history *history = &world->histories[stored->history];
    for (uint64_t idx = stored->object.after + 1; idx <= stored->object.last; idx++) {
        struct entry *entry = &history->entries[idx];
        entry->was_stored = true;
        /* Content that was uploaded after a compaction elsewhere may be replaced at once. */
        entry->had_content |= entry->emptied_ms == 0;
    }
    history->latest_cut = max_u64(history->latest_cut, stored->object.position);
    expect(world,
           stored->object.last == 0 ||
               stored->object.last_chain ==
                   log_chain(world, stored->history, stored->object.last, stored->object.key_id),
           "an object's chain isn't that of its log under its key");
    expect(world, !world->is_staged || stored->object.position == 0,
           "an object has a cut before the switch");
    if (stored->object.position != 0)
        check_cut(world, stored);
    check_parts(world);
    check_erasures(world, stored);
}

void oracle_on_report(struct world *world, const struct rec_shipped_bucket *report)
{
    if (report->erased_idx <= world->confirmed_idx)
        return;
    world->confirmed_idx = report->erased_idx;
    for (unsigned i = 0; i < REPLICAS; i++)
        expect(world, world->nodes[i].edition.erased_idx >= world->confirmed_idx,
               "an erasure is confirmed while a replica may upload its content");
    for (size_t i = 0; i < stored_count(world); i++)
        check_erasures(world, stored_at(world, i));
    const struct old_version *old = BUF_ITEMS(struct old_version, &world->old_versions);
    for (size_t i = 0; i < BUF_COUNT(struct old_version, &world->old_versions); i++) {
        if (old[i].expires_ms > world->now_ms)
            check_erasures(world, &old[i].stored);
    }
    expect(world, world->now_ms >= world->generation_expires_ms,
           "an erasure is confirmed while a removed generation has old versions");
}

/* The leader takes a listing as proof for the erasures up to erased_idx, so no upload that is still
 * in flight may have their content. */
void oracle_on_listed(struct world *world, uint64_t erased_idx)
{
    for (size_t i = 0; i < BUF_COUNT(struct request, &world->requests); i++) {
        const struct stored *stored = &BUF_ITEMS(struct request, &world->requests)[i].stored;
        for (uint64_t idx = stored->object.after + 1; idx <= stored->object.last; idx++) {
            const struct entry *entry = &world->histories[0].entries[idx];
            expect(world,
                   entry->erased_by == 0 || entry->erased_by > erased_idx ||
                       !log_has_content(entry, stored->edition),
                   "a listing counts as proof while erased content is still on its way");
        }
    }
}

void oracle_on_stop(struct world *world, const struct node *node)
{
    const struct rec_archive_stop *stop = &node->cycles.stop.status;
    const struct history *history = &world->histories[0];
    struct listing listing = {0};
    world->was_stop_complete = archive_stop_is_complete(stop, history->position);
    if (!world->was_stop_complete || world->has_fork || world->has_losses)
        return;
    for (size_t i = 0; i < stored_count(world); i++)
        listing_collect(&listing, stored_at(world, i)->name, 1, 0);
    listing_sort(&listing);
    const struct listed *latest = listing_latest_cut(&listing, listing_gapless_idx(&listing));
    expect(world,
           latest != NULL && latest->name.position >=
                                 (node->has_company ? history->position : node->stop_position),
           "a stop is called complete, but a restore lacks events");
    listing_release(&listing);
}

/* While only the lasting fault (the obstacle) remains, the archive must lag by at most one interval
 * and a margin. `current_ms` is the time up to which it has all commits. */
void oracle_on_calm(struct world *world)
{
    const struct shipper_report *report = &world->nodes[world->leader].dispatch.buckets[0].report;
    expect(world, world->now_ms - (int64_t)report->bucket.current_ms <= INTERVAL_MS + 3000,
           "work that fails or is slow holds up new entries");
}

/* The obstacle may block work on objects that begin before OBSTACLE_IDX, so those don't count.
 * The limits on duplicates and on the number of objects, here and below, are loose bounds that show
 * that deletions and merges go on. */
void oracle_beside_obstacle(struct world *world)
{
    const struct history *history = &world->histories[0];
    const struct node *leader = &world->nodes[world->leader];
    const struct shipper_report *report = &leader->dispatch.buckets[0].report;
    const struct listing *listing = &leader->shipper.plan.listing;
    uint64_t count = 0;
    uint64_t entries = 0;
    for (size_t i = listing_first_from(listing, OBSTACLE_IDX); i < listing_count(listing); i++) {
        count++;
        entries += listing_at(listing, i)->name.last - listing_at(listing, i)->name.after;
    }
    expect(world,
           entries <= history->last + (history->last / 2) && count <= 30 + (history->last / 8),
           "work that fails or is slow holds up merges or deletions");
    if (world->now_ms - world->obstacle_ms < 3 * IN_FLIGHT_MS_MAX)
        expect(world, report->error[0] != '\0',
               "maintenance keeps failing, and the report doesn't say so");
}

void oracle_at_rest(struct world *world)
{
    const struct history *history = &world->histories[0];
    const struct node *leader = &world->nodes[world->leader];
    const struct plan_status status = plan_status(&leader->shipper.plan, world->now_ms);
    struct listing listing = {0};
    uint64_t entries = 0;
    oracle_on_change(world);
    if (world->has_fork) {
        expect(world, status.state == ARCHIVE_BLOCKED || status.idx == history->last,
               "beside a copy, the store neither ships nor says so");
        return;
    }
    for (size_t i = 0; i < stored_count(world); i++) {
        const struct stored *stored = stored_at(world, i);
        listing_collect(&listing, stored->name, 1, 0);
        entries += stored->object.last - stored->object.after;
        expect(world, stored->object.key_id != OLD_KEY_ID, "an object keeps the old key");
    }
    listing_sort(&listing);
    uint64_t idx = 0;
    for (uint64_t last = 0; listing_choose(&listing, idx, &last) != NULL;)
        idx = last;
    const struct listed *latest = listing_latest_cut(&listing, idx);
    expect(world, status.state == ARCHIVE_SHIPS, "a store takes its own objects for foreign ones");
    expect(world, idx == history->last && status.idx == idx, "a restore lacks entries");
    expect(world, latest != NULL && latest->name.position == history->position,
           "the archive hasn't reached the last cut");
    expect(world, status.erased_idx == leader->edition.erased_idx, "an erasure isn't confirmed");
    expect(world, leader->dispatch.buckets[0].report.error[0] == '\0',
           "an error is still reported");
    expect(world, entries <= 2 * history->last, "duplicates stay");
    expect(world, listing_count(&listing) <= 30 + (history->last / 6), "small objects stay");
    expect(world, BUF_COUNT(struct listed_marker, &listing.markers) <= 3, "markers stay");
    listing_release(&listing);
}

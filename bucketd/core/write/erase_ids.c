/* Selects the events that XDEL, XDELEX and XACKDEL erase, and each id's outcome for the reply. The
 * named versions ascend. For each one:
 *
 * 1. XACKDEL skips it unless it is pending in the group, and otherwise acknowledges it.
 * 2. With ACKED, it stays if a consumer group still needs it (ack_floor.h).
 * 3. Otherwise it is listed for erasure, even if it is trimmed: its content may still be on a disk.
 * 4. A scheduled event is stored twice: as the schedule, and in the next version as the copy that
 *    fires. Producers know one id, and workers the other. So either takes the other with it.
 * 5. XDELEX and XACKDEL also take the replaced and cancelled schedules directly before the event,
 *    which no group delivers.
 *
 * Those two commands then move the stream's beginning past its leading erased events, so that a
 * queue doesn't grow. Replies count only what was named. The resulting list ascends, without
 * repeats.
 *
 * An erasure of all versions below some number needs only step 4, for the last of them.
 *
 * The flag DELETION_ACKNOWLEDGES stands for XACKDEL, and DELETION_DEQUEUES for that and XDELEX. */
#include "bucketd/core/write/write.h"

#include "bucketd/core/events/ack_floor.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/write/copy_id.h"

/* One deletion moves its stream's beginning past at most this many events. The next one goes on. */
#define PASSED_MAX 100000U
/* Step 5 lets the list grow to one version for this many bytes of the largest log entry. Further
 * schedules are erased when the stream's beginning comes to them. */
#define LISTED_BYTES 64U

enum state { STATE_EVENT, STATE_SCHEDULE, STATE_ERASED };

#define CONTENT_PARTS 4U

/* A summary of an event, which is kept while its neighbour is read. */
struct sight {
    enum state state;
    struct uuid event_id;
    uint64_t time_ms; /* the event's timestamp, or for a schedule when it is due */
    /* The content is the same for a schedule and its copy. It is valid until the next read, unless
     * keep_content has copied it. */
    struct span content[CONTENT_PARTS];
    bool may_be_copy;     /* see has_header_of_copy */
    bool may_be_schedule; /* The type is SCHEDULED_NAME, also after an import, or is lost. */
};

struct selection {
    struct events *events;
    const struct rec_deletion_ask *ask;
    struct deletion *deletion;
    struct decision *decision; /* NULL while a repeat is checked */
    const struct group *group; /* the group that acknowledges, or NULL */
    struct ack_floor floor;
    uint32_t reads;
    struct buf kept; /* the content of the named event that is being looked at */
};

static void select_below(struct append_scratch *scratch, uint64_t below, struct deletion *deletion);
static enum err select_last_copy(struct selection *selection);
static enum err select_versions(struct selection *selection);
static const struct group *find_group(const struct selection *selection);
static enum err select_version(struct selection *selection, uint64_t version,
                               enum deletion_outcome *ret_outcome);
static enum err find_copy(struct selection *selection, uint64_t version, const struct sight *own,
                          bool *ret_has_copy);
static enum err list_schedules(struct selection *selection, uint64_t version,
                               const struct sight *own);
static enum err look(struct selection *selection, uint64_t version, struct sight *ret_sight);
static enum err look_beside(struct selection *selection, uint64_t version, struct sight *ret_sight);
static void keep_content(struct selection *selection, struct sight *sight);
static enum err pass_erased(struct selection *selection);

static bool has_same_content(const struct sight *one, const struct sight *other)
{
    for (size_t i = 0; i < CONTENT_PARTS; i++) {
        if (!span_equal(one->content[i], other->content[i]))
            return false;
    }
    return true;
}

/* Every copy is alone in its transaction, and follows an event that wasn't trimmed then. The leader
 * takes the time in its id, its timestamp and its lowest possible position from one reading of the
 * clock. */
static bool has_header_of_copy(const struct event_view *event)
{
    return event->count == 1 && event->first_before < event->version &&
           event_id_time(&event->event_id) == event->timestamp_ms &&
           event->position / POSITIONS_PER_MS >= event->timestamp_ms;
}

/* Returns true if `next` is the copy of `schedule`. Their ids prove that, unless a leader of
 * version 0.6.0 or earlier has fired it. Such a copy is known by its header and its content, while
 * the schedule has its own. An erased event has no content to compare, and counts as the copy if
 * its header fits. That may erase a schedule that was replaced when it was overdue, which does less
 * harm than keeping content. */
static bool is_copy(const struct sight *schedule, const struct sight *next)
{
    const bool has_time_based_id = next->event_id.bytes[6] >> 4 == 7;
    if (next->state == STATE_SCHEDULE || !has_time_based_id)
        return false;
    if (copy_id_matches(&schedule->event_id, &next->event_id))
        return true;
    return schedule->state == STATE_SCHEDULE && next->may_be_copy &&
           next->time_ms >= schedule->time_ms &&
           (next->state == STATE_ERASED || has_same_content(schedule, next));
}

/* A trimmed event may have lost its content on this replica only, and projections still have it. */
static bool needs_erasure(const struct selection *selection, uint64_t version,
                          const struct sight *sight)
{
    return sight->state != STATE_ERASED || version < selection->deletion->first_before;
}

/* Returns the first version that may still be added to the list. */
static uint64_t listed_end(const struct selection *selection)
{
    const struct span versions = buf_span(&selection->events->append.versions);
    const size_t count = deletion_version_count(versions);
    return count > 0 ? deletion_version(versions, count - 1) + 1 : 0;
}

static void list(const struct selection *selection, uint64_t version)
{
    if (version >= listed_end(selection))
        store_u64(buf_extend(&selection->events->append.versions, sizeof version), version);
}

enum err erase_ids_select(struct events *events, struct decision *decision, uint32_t partition,
                          const struct rec_deletion_ask *ask, struct deletion *deletion)
{
    struct append_scratch *scratch = &events->append;
    const bool is_leading = (ask->flags & DELETION_LEADING) != 0;
    if (is_leading)
        select_below(scratch, ask->number, deletion);
    struct selection selection = {
        events,   ask,  deletion,
        decision, NULL, {.partition = partition, .key = &ask->partition_key, .stream = ask->stream},
        0,        {0}};
    if ((ask->flags & (DELETION_ACKED | DELETION_ACKNOWLEDGES)) != 0 &&
        ack_floor_begin(events, &selection.floor) != ERR_OK)
        return ERR_READ;
    if (decision != NULL && (ask->flags & DELETION_ACKNOWLEDGES) != 0)
        decision->group = selection.group = find_group(&selection);
    const enum err err = is_leading || ask->kind == DELETION_STREAM ? select_last_copy(&selection)
                                                                    : select_versions(&selection);
    buf_release(&selection.kept);
    return err;
}

/* Extends the erased range by one version, if that is the copy of its last one. Readers of the
 * deletion log expect only a range in such a record. */
static enum err select_last_copy(struct selection *selection)
{
    struct deletion *deletion = selection->deletion;
    const uint64_t end = deletion->erased_below;
    struct sight last;
    bool has_copy = false;
    if (end == 0 || end == deletion->next)
        return ERR_OK;
    enum err err = look_beside(selection, end - 1, &last);
    if (err != ERR_OK)
        return err;
    keep_content(selection, &last);
    err = find_copy(selection, end - 1, &last, &has_copy);
    deletion->erased_below += has_copy;
    deletion->first = max_u64(deletion->first, deletion->erased_below);
    return err;
}

static enum err select_versions(struct selection *selection)
{
    struct events *events = selection->events;
    struct append_scratch *scratch = &events->append;
    const struct rec_deletion_ask *ask = selection->ask;
    struct deletion *deletion = selection->deletion;
    scratch->versions.len = scratch->outcomes.len = 0;
    for (size_t i = 0; i < deletion_version_count(ask->versions); i++) {
        enum deletion_outcome outcome = OUTCOME_NO_EVENT;
        const enum err err =
            select_version(selection, deletion_version(ask->versions, i), &outcome);
        /* The loop goes on after a miss, so that the other events come in the same round trip. */
        if (append_must_wait(events, err) && !pager_is_full(events->scans.pager))
            continue;
        if (err != ERR_OK)
            return scratch->waits ? ERR_AGAIN : err;
        deletion->count += outcome == OUTCOME_ERASED;
        if ((ask->flags & DELETION_DEQUEUES) != 0)
            *buf_extend(&scratch->outcomes, 1) = (uint8_t)outcome;
    }
    deletion->versions = buf_span(&scratch->versions);
    if (scratch->waits)
        return ERR_AGAIN;
    return (ask->flags & DELETION_DEQUEUES) != 0 && deletion->count > 0 ? pass_erased(selection)
                                                                        : ERR_OK;
}

/* The one outcome tells netd that this leader has understood DELETION_LEADING. */
static void select_below(struct append_scratch *scratch, uint64_t below, struct deletion *deletion)
{
    deletion->erased_below = min_u64(below, deletion->next);
    deletion->first = max_u64(deletion->first, deletion->erased_below);
    deletion->count = deletion->first - deletion->first_before;
    scratch->outcomes.len = 0;
    *buf_extend(&scratch->outcomes, 1) = OUTCOME_ERASED;
}

/* Returns the stream's own group that XACKDEL names, or NULL. */
static const struct group *find_group(const struct selection *selection)
{
    const struct ack_floor *floor = &selection->floor;
    const struct chain *chain = NULL;
    while ((chain = chains_of_stream(floor->groups, floor->partition, floor->key, floor->stream,
                                     chain)) != NULL) {
        if (!group_is_ordered(chain->group) &&
            span_equal(chain->group->label.name, selection->ask->group))
            return chain->group;
    }
    return NULL;
}

/* Steps 1 to 5 for one version. Clients don't see a trimmed event, so its outcome stays
 * OUTCOME_NO_EVENT. */
static enum err select_version(struct selection *selection, uint64_t version,
                               enum deletion_outcome *ret_outcome)
{
    struct events *events = selection->events;
    const struct deletion *deletion = selection->deletion;
    const struct group *group = selection->group;
    bool stays = false;
    enum err err = ERR_OK;
    if ((selection->ask->flags & DELETION_ACKNOWLEDGES) != 0) {
        const struct group_place place = {selection->floor.partition, version};
        const struct pending *pending = group != NULL ? group_find_pending(group, place) : NULL;
        if (pending == NULL || !pending_is_known(pending))
            return ERR_OK;
        decision_change(selection->decision, (struct change){.kind = CHANGE_DONE, .place = place});
    }
    if ((selection->ask->flags & DELETION_ACKED) != 0)
        err = ack_floor_keeps_event(events, &selection->floor, version, deletion->next, group,
                                    &stays);
    if (stays)
        *ret_outcome = OUTCOME_NEEDED;
    if (err != ERR_OK || stays || version >= deletion->next)
        return err;
    const bool is_trimmed = version < deletion->first;
    struct sight own;
    bool has_copy = false;
    err = (is_trimmed ? look_beside : look)(selection, version, &own);
    if (err == ERR_OK) {
        keep_content(selection, &own);
        err = find_copy(selection, version, &own, &has_copy);
    }
    if (err == ERR_OK && has_copy && (selection->ask->flags & DELETION_ACKED) != 0)
        err = ack_floor_keeps_event(events, &selection->floor, version + 1, deletion->next, group,
                                    &stays);
    if (stays)
        *ret_outcome = OUTCOME_NEEDED;
    if (err != ERR_OK || stays)
        return err;
    err = list_schedules(selection, version, &own);
    if (err != ERR_OK)
        return err;
    if (!is_trimmed && own.state != STATE_ERASED)
        *ret_outcome = OUTCOME_ERASED;
    if (needs_erasure(selection, version, &own))
        list(selection, version);
    if (has_copy)
        list(selection, version + 1);
    return ERR_OK;
}

/* Tells whether the event is a schedule, followed by a copy that must be erased with it. */
static enum err find_copy(struct selection *selection, uint64_t version, const struct sight *own,
                          bool *ret_has_copy)
{
    const struct deletion *deletion = selection->deletion;
    struct sight next;
    if (!own->may_be_schedule || version + 1 == deletion->next)
        return ERR_OK;
    const enum err err = look_beside(selection, version + 1, &next);
    if (err == ERR_OK)
        *ret_has_copy = needs_erasure(selection, version + 1, &next) && is_copy(own, &next);
    return err;
}

/* Lists the schedules directly before this version that go with it (steps 4 and 5). */
static enum err list_schedules(struct selection *selection, uint64_t version,
                               const struct sight *own)
{
    const bool dequeues = (selection->ask->flags & DELETION_DEQUEUES) != 0;
    if (dequeues && version == selection->deletion->first && own->state != STATE_ERASED)
        return ERR_OK; /* pass_erased takes all versions below it. */
    const uint64_t listed = deletion_version_count(buf_span(&selection->events->append.versions));
    const uint64_t listed_max =
        min_u64(wal_entry_max(selection->events->wal) / LISTED_BYTES, DELETION_VERSIONS_MAX);
    const uint64_t most = dequeues && listed < listed_max ? listed_max - listed : 1;
    uint64_t low = version;
    for (; low > listed_end(selection) && version - low < most; low--) {
        struct sight before;
        const enum err err = look_beside(selection, low - 1, &before);
        if (err != ERR_OK)
            return err;
        const bool is_own = low == version && is_copy(&before, own);
        if (is_own ? !needs_erasure(selection, low - 1, &before)
                   : !dequeues || before.state != STATE_SCHEDULE)
            break;
    }
    for (; low < version; low++)
        list(selection, low);
    return ERR_OK;
}

/* An event whose erasure is logged but not carried out counts as erased. */
static enum err look(struct selection *selection, uint64_t version, struct sight *ret_sight)
{
    struct events *events = selection->events;
    const struct ack_floor *of = &selection->floor;
    struct event_view event;
    const enum err err = query_read(events, of->partition, of->key, of->stream, version, &event);
    if (err != ERR_OK)
        return err;
    pager_found(events->scans.pager, ++selection->reads);
    *ret_sight =
        (struct sight){.state = STATE_ERASED,
                       .event_id = event.event_id,
                       .time_ms = event.timestamp_ms,
                       .may_be_copy = has_header_of_copy(&event),
                       .may_be_schedule = span_equal(event.name, span_str(ERASED_NAME)) ||
                                          span_equal(event.name, span_str(SCHEDULED_NAME))};
    if ((event.more & MORE_EMPTIED) != 0 ||
        (version >= selection->deletion->first_before &&
         deletions_will_take(events->deletions, of->partition, of->stream, version))) {
        /* The first try has compared the content, so its repeat doesn't guess by the header. */
        ret_sight->may_be_copy &= selection->decision != NULL;
        return ERR_OK;
    }
    struct schedule schedule = {.due_ms = event.timestamp_ms, .name = event.name};
    ret_sight->state =
        extensions_schedule(event.extensions, &schedule) ? STATE_SCHEDULE : STATE_EVENT;
    ret_sight->time_ms = schedule.due_ms;
    const struct span parts[] = {schedule.name, event.metadata, event.payload, event.tags};
    memcpy(ret_sight->content, parts, sizeof parts);
    return ERR_OK;
}

/* Works as `look`, for an event that is trimmed or wasn't named. If it is corrupt, it counts as an
 * ordinary event, and so doesn't block the erasure. */
static enum err look_beside(struct selection *selection, uint64_t version, struct sight *ret_sight)
{
    const enum err err = look(selection, version, ret_sight);
    if (err != ERR_CORRUPT && err != ERR_NOTFOUND)
        return err;
    *ret_sight = (struct sight){.state = STATE_EVENT};
    return ERR_OK;
}

static void keep_content(struct selection *selection, struct sight *sight)
{
    size_t len = 0;
    for (size_t i = 0; i < CONTENT_PARTS; i++)
        len += sight->content[i].len;
    selection->kept.len = 0;
    buf_reserve(&selection->kept, len);
    for (struct span *part = sight->content; part < sight->content + CONTENT_PARTS; part++) {
        if (part->len > 0)
            part->ptr = memcpy(buf_extend(&selection->kept, part->len), part->ptr, part->len);
    }
}

/* Moves the stream's beginning past its leading erased events, and the schedules among them. One
 * number, erased_below, then stands for all of them. */
static enum err pass_erased(struct selection *selection)
{
    struct deletion *deletion = selection->deletion;
    const uint64_t end = min_u64(deletion->next, deletion->first + PASSED_MAX);
    uint64_t at = deletion->first;
    for (; at < end; at++) {
        struct sight sight = {.state = STATE_ERASED};
        const enum err err = deletion_takes(deletion, at) ? ERR_OK : look(selection, at, &sight);
        if (err != ERR_OK)
            return err;
        if (sight.state == STATE_EVENT)
            break;
        if (sight.state == STATE_ERASED)
            deletion->first = at + 1;
    }
    /* Only ended schedules were seen, as far as one deletion looks. They are passed, or no deletion
     * would ever get beyond them. The last one stays, because its copy may follow. */
    if (at == end && end < deletion->next && deletion->first == deletion->first_before)
        deletion->first = end - 1;
    if (deletion->first > deletion->first_before)
        deletion->erased_below = deletion->first;
    struct span *versions = &deletion->versions;
    while (versions->len > 0 && deletion_version(*versions, 0) < deletion->erased_below)
        *versions = span_of(versions->ptr + sizeof(uint64_t), versions->len - sizeof(uint64_t));
    return ERR_OK;
}

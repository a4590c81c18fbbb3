/* Copies the intact entries of a corrupt log into a new one (refill_log.h), and fills each gap with
 * the events that were lost in it. A lost event is either *recovered*, with its record and its
 * position, or becomes a placeholder.
 *
 * The new log must be sorted by position, but a placeholder's position is unknown. It only has a
 * limit: the next known position in its partition. So at each gap:
 * 1. Each partition's next lost event is a candidate.
 * 2. The placeholder with the nearest limit gets the lowest free position, as long as that lies
 *    below the next recovered event, and below the first intact entry after the gap.
 * 3. Otherwise that recovered event is written, or the gap is done.
 *
 * The lost events once had positions below their limits, so this order, earliest deadline first,
 * always finds positions for them. At the end, each partition must have all its sequences. NOOP
 * entries make up for lost ones. */
#include "supervisor/backup/refill.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>

#include "common/partition_map.h"
#include "supervisor/backup/partial.h"
#include "supervisor/backup/refill_log.h"

/* A segment takes no further lost event beyond this many events, so that its index stays small. */
#define SEGMENT_EVENTS_MAX (1U << 16)

struct refill {
    const struct lost_events *lost;
    struct refill_log log;
    size_t *written; /* each partition's number of lost events that the new log has */
    size_t gaps;     /* the gaps that the walk has met */
    struct buf trims;
    struct loss *loss;
    struct buf *broken; /* struct partial_broken */
    struct refill_result result;
};

struct candidate {
    const struct lost_event *event; /* NULL: there is none */
    uint32_t slot;
};

static enum err on_segment(void *ctx, const struct segment_header *header,
                           const struct checkpoint *checkpoint, const uint64_t *next_seq,
                           bool follows_gap);
static enum err on_entry(void *ctx, const struct wal_entry *entry, bool follows_gap);
static enum err finish(struct refill *refill);
static enum err restore_groups(struct refill *refill, uint64_t segment,
                               const struct checkpoint *checkpoint);
static enum err fill_next_gap(struct refill *refill);
static enum err fill(struct refill *refill, uint64_t limit);
static void note_gap(struct refill *refill);
static void pick(const struct refill *refill, struct candidate *record, struct candidate *other);
static enum err add_records(struct refill *refill, struct candidate first);
static bool is_complete(const struct refill *refill, uint32_t slot, const struct event_read *first);
static enum err add_placeholder(struct refill *refill, struct candidate next, uint64_t position);
static void make_deletion(struct refill *refill, const struct lost_event *lost,
                          struct event_read *event);

enum err refill_write(const struct lost_events *lost, struct disk *to, struct loss *loss,
                      struct buf *broken, struct refill_result *ret_result)
{
    struct refill refill = {.lost = lost,
                            .loss = loss,
                            .broken = broken,
                            .written = calloc(lost->slots + 1, sizeof(size_t))};
    uint32_t random;
    ASSERT(refill.written != NULL);
    ASSERT(getrandom(&random, sizeof random, 0) == sizeof random);
    (void)snprintf(refill.result.stream, sizeof refill.result.stream, "$lost-%08" PRIx32, random);
    refill_log_init(&refill.log, to, lost->remnants->config);
    enum err err = remnants_walk(
        lost->remnants,
        &(struct remnants_visitor){.ctx = &refill, .on_segment = on_segment, .on_entry = on_entry});
    if (err == ERR_OK)
        err = finish(&refill);
    if (err == ERR_OK)
        *ret_result = refill.result;
    refill_log_release(&refill.log);
    free(refill.written);
    buf_release(&refill.trims);
    return err;
}

/* The events of a gap go into the segment after it, so that retention by age finds none too old. */
static enum err on_segment(void *ctx, const struct segment_header *header,
                           const struct checkpoint *checkpoint, const uint64_t *next_seq,
                           bool follows_gap)
{
    struct refill *refill = ctx;
    struct refill_log *log = &refill->log;
    (void)next_seq;
    enum err err = refill_log_seal(log, header->begun_ms != 0 ? header->begun_ms : log->last_ms);
    if (err == ERR_OK && follows_gap)
        err = fill_next_gap(refill);
    /* The old log had no open prepare here, so the settlements of those still open were lost. */
    if (err == ERR_OK && refill->gaps > 0 && checkpoint->open_prepares == 0)
        err = refill_log_settle(log, false);
    if (err == ERR_OK && log->groups.awaits_snapshot)
        err = restore_groups(refill, header->segment - 1, checkpoint);
    return err;
}

static enum err on_entry(void *ctx, const struct wal_entry *entry, bool follows_gap)
{
    struct refill *refill = ctx;
    struct refill_log *log = &refill->log;
    enum err err = follows_gap ? fill_next_gap(refill) : ERR_OK;
    while (err == ERR_OK && refill_log_state(log)->last_idx + 1 < entry->head->idx)
        err = refill_log_add_short(log, ENTRY_NOOP, (struct span){0});
    return err == ERR_OK ? refill_log_add_entry(log, entry) : err;
}

static enum err finish(struct refill *refill)
{
    const struct lost_events *lost = refill->lost;
    struct refill_log *log = &refill->log;
    enum err err = fill(refill, UINT64_MAX);
    for (uint32_t slot = 0; err == ERR_OK && slot < lost->slots; slot++) {
        if (refill_log_state(log)->next_seq[slot] != lost->partitions[slot].next_seq)
            err = ERR_INVALID;
    }
    if (err == ERR_OK)
        err = refill_log_settle(log, true);
    /* A bound keeps later positions above all that the old log knew. */
    if (err == ERR_OK && refill_log_state(log)->stamps.high < lost->high)
        err = refill_log_add_short(log, ENTRY_BOUND, span_of(&lost->high, sizeof lost->high));
    if (err == ERR_OK)
        err = refill_log_seal(log, 0);
    refill->result.segments = log->next.segment;
    refill->result.end = log_end_of(refill_log_state(log));
    refill->result.groups_are_behind = lost_groups_are_behind(&log->groups);
    return err;
}

static enum err restore_groups(struct refill *refill, uint64_t segment,
                               const struct checkpoint *checkpoint)
{
    const struct remnants *remnants = refill->lost->remnants;
    const struct format_salt salt = wal_salt(remnants->config, segment);
    struct changes all = {0};
    if (!lost_groups_take_snapshot(&refill->log.groups, remnants->disk, &salt, checkpoint, &all))
        return ERR_OK;
    const enum err err = refill_log_add_changes(&refill->log, buf_span(&all.bytes));
    refill->loss->snapshot_segment = segment;
    refill->loss->snapshot_idx = refill_log_state(&refill->log)->last_idx;
    buf_release(&all.bytes);
    return err;
}

/* --- gaps --- */

static enum err fill_next_gap(struct refill *refill)
{
    const struct buf *limits = &refill->lost->limits;
    /* The files have changed since the first walk. */
    if (refill->gaps == BUF_COUNT(uint64_t, limits))
        return ERR_INVALID;
    lost_groups_on_gap(&refill->log.groups);
    const enum err err = fill(refill, BUF_ITEMS(uint64_t, limits)[refill->gaps++]);
    note_gap(refill);
    return err;
}

/* Adds all lost events that can lie below this position. In a log without positions, all are 0. */
static enum err fill(struct refill *refill, uint64_t limit)
{
    struct refill_log *log = &refill->log;
    if (!refill->loss->has_gap)
        refill->loss->intact_position = refill_log_settled_position(log);
    enum err err = refill_log_begin(log);
    while (err == ERR_OK) {
        struct candidate record = {0};
        struct candidate other = {0};
        pick(refill, &record, &other);
        const uint64_t position = refill_log_free_position(log);
        const uint64_t known = record.event != NULL ? record.event->position : UINT64_MAX;
        const bool has_room =
            other.event != NULL && (position == 0 || position < min_u64(known, limit));
        if (!has_room && known != 0 && known >= limit)
            break;
        if (log->rewrite.events >= SEGMENT_EVENTS_MAX ||
            (log->rewrite.events > 0 &&
             batch_next_offset(&log->rewrite.batch) >= log->config->segment_bytes))
            err = refill_log_seal(log, max_u64(log->next.begun_ms, log->last_ms));
        if (err == ERR_OK)
            err = has_room ? add_placeholder(refill, other, position) : add_records(refill, record);
        note_gap(refill);
    }
    return err;
}

static void note_gap(struct refill *refill)
{
    refill->loss->has_gap = true;
    refill->loss->gap_idx = refill_log_state(&refill->log)->last_idx;
}

/* Finds the most urgent candidate with a record, and the most urgent one without. */
static void pick(const struct refill *refill, struct candidate *record, struct candidate *other)
{
    const uint64_t *next_seq = refill_log_state(&refill->log)->next_seq;
    for (uint32_t slot = 0; slot < refill->lost->slots; slot++) {
        const struct lost_partition *partition = &refill->lost->partitions[slot];
        if (refill->written[slot] == lost_partition_count(partition))
            continue;
        const struct lost_event *event = lost_partition_at(partition, refill->written[slot]);
        struct candidate *best = event->known == KNOWN_RECORD ? record : other;
        if (event->sequence == next_seq[slot] &&
            (best->event == NULL || event->position < best->event->position))
            *best = (struct candidate){event, slot};
    }
}

/* Writes a recovered transaction. If some of its events stay lost, the others become single events
 * with its id. */
static enum err add_records(struct refill *refill, struct candidate first)
{
    const struct lost_events *lost = refill->lost;
    const struct lost_partition *partition = &lost->partitions[first.slot];
    struct event_read event;
    enum err err =
        event_read(lost_events_bytes(lost, first.event->bytes), &event) ? ERR_OK : ERR_INVALID;
    const uint32_t count =
        err == ERR_OK && is_complete(refill, first.slot, &event) ? event.view.count : 1;
    if (err == ERR_OK && count < event.view.count)
        BUF_PUSH(struct partial_broken, refill->broken,
                 ((struct partial_broken){event.view.transaction_id, event.view.count}));
    for (uint32_t i = 0; err == ERR_OK && i < count; i++) {
        const struct lost_event *next = lost_partition_at(partition, refill->written[first.slot]++);
        if (!event_read(lost_events_bytes(lost, next->bytes), &event))
            return ERR_INVALID;
        event.index = i;
        event.view.count = count;
        err = refill_log_add_event(&refill->log, &event);
    }
    refill->result.recovered += count;
    return err == ERR_OK ? refill_log_end_transaction(&refill->log) : err;
}

static bool is_complete(const struct refill *refill, uint32_t slot, const struct event_read *first)
{
    const struct lost_partition *partition = &refill->lost->partitions[slot];
    const size_t from = refill->written[slot];
    if (first->index != 0 || first->view.count > lost_partition_count(partition) - from)
        return false;
    for (uint32_t i = 1; i < first->view.count; i++) {
        const struct lost_event *lost = lost_partition_at(partition, from + i);
        struct event_read event;
        if (lost->known != KNOWN_RECORD || lost->sequence != first->view.sequence + i ||
            !event_read(lost_events_bytes(refill->lost, lost->bytes), &event) ||
            !uuid_equal(&event.view.transaction_id, &first->view.transaction_id))
            return false;
    }
    return true;
}

static enum err add_placeholder(struct refill *refill, struct candidate next, uint64_t position)
{
    struct refill_log *log = &refill->log;
    const struct lost_event *lost = next.event;
    struct event_read event = {.view = {.partition_key = lost->partition_key,
                                        .partition = partition_at(log->config->bucket, next.slot,
                                                                  log->config->bucket_count),
                                        .sequence = lost->sequence,
                                        .version = lost->version,
                                        .timestamp_ms = max_u64(log->last_ms, log->next.begun_ms),
                                        .position = position,
                                        .stream = lost_events_bytes(refill->lost, lost->bytes),
                                        .first = min_u64(lost->first, lost->version + 1),
                                        .more = MORE_EMPTIED},
                               .data = span_str("")};
    struct event_view *view = &event.view;
    if (lost->known == KNOWN_NOTHING) {
        view->stream = span_str(refill->result.stream);
        struct verify_stream *stream = refill_log_stream(log, view->partition, view->stream);
        view->partition_key = stream->key = deletions_key(view->partition);
        view->version = stream->next_version;
        refill->result.streamless++;
    }
    const bool is_deletion = is_deletions(&view->partition_key, view->stream);
    if (is_deletion)
        make_deletion(refill, lost, &event);
    if (is_deletion || lost->known == KNOWN_NOTHING) {
        struct buf *obscured = &refill->loss->obscured;
        while (obscured->len <= next.slot)
            BUF_PUSH(bool, obscured, false);
        BUF_ITEMS(bool, obscured)[next.slot] = true;
    }
    refill->written[next.slot]++;
    refill->result.placeholders++;
    return refill_log_add_new(log, &event);
}

/* Makes the placeholder of a lost deletion, with the trims of its segment. Any of them may have
 * been a DEL, so their events are erased as well. */
static void make_deletion(struct refill *refill, const struct lost_event *lost,
                          struct event_read *event)
{
    struct deletion deletion;
    refill->trims.len = 0;
    for (struct span list = lost_events_bytes(refill->lost, lost->trims);
         deletion_next(&list, &deletion);) {
        deletion.erased_below = deletion.first;
        deletion_write(&refill->trims, &deletion);
    }
    event->view.more = 0;
    event->view.name = span_str(ERASED_NAME);
    event->view.deletes = buf_span(&refill->trims);
    event->data = span_str(DELETION_PLACEHOLDER_METADATA);
    event->metadata_len = event->raw_len = (uint32_t)event->data.len;
    refill->result.deletions++;
}

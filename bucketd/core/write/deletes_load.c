/* Loads the deletions that compaction hasn't carried out yet. A *record* is an event of
 * `$deletions`.
 *
 * If a record can't be read, events are withheld (deletion/deletions.h) up to a sequence that the
 * evidence decides:
 * - If an index still lists the record, that tells its sequence.
 * - Otherwise the record lies in a *hole*, a corrupt or missing stretch of the log without an
 *   index. The sequence is then the end of the partition's newest gap: its events in holes.
 * - A gap after the last known record may hide further ones. It doesn't count if compaction has
 *   finished beyond its hole, or if nothing shows that the bucket is used for deletions. */
#include "bucketd/core/write/write.h"

#include "common/partition_map.h"
#include "proto/receipts.h"

struct load {
    struct events *events;
    uint32_t slot, partition;
    uint32_t first_hole; /* the first part after a hole that may hide a waiting erasure */
    uint64_t end;        /* the version after the last known record */
    bool may_lack_end;   /* Further records may follow that one. */
};

static uint32_t find_first_hole(const struct events *events);
static void find_end(struct load *load);
static bool take_records(struct load *load);
static void take_record(struct deletions *deletions, const struct event_view *record);
static uint64_t end_of_records(const struct load *load);
static uint64_t sequence_of_lost(const struct load *load, uint64_t version);
static enum err find_sequence(const struct load *load, uint64_t version, uint64_t *ret_sequence);
static uint64_t end_of_gap(const struct load *load);

static struct load load_of(struct events *events, uint32_t slot)
{
    const struct wal_config *config = events->config;
    return (struct load){.events = events,
                         .slot = slot,
                         .partition = partition_at(config->bucket, slot, config->bucket_count)};
}

static enum err read_record(const struct load *load, uint64_t version, struct event_view *ret_event)
{
    const struct uuid key = deletions_key(load->partition);
    return query_read(load->events, load->partition, &key, span_str(DELETIONS_STREAM), version,
                      ret_event);
}

/* Notes a failed read. Trying again is in vain for corruption that no other replica can repair. */
static void on_unreadable(struct events *events, enum err err)
{
    events->deletions->incomplete |= err != ERR_CORRUPT || !raft_is_alone(events->raft);
}

/* A record that can't be read proves nothing. */
bool deletes_fit_done(struct events *events)
{
    const struct erased *done = &events->deletions->done;
    for (uint32_t slot = 0; slot < events->partitions.count; slot++) {
        const struct load load = load_of(events, slot);
        const uint64_t version = erased_version(done, slot);
        struct event_view last;
        if (version == 0)
            continue;
        const enum err err = read_record(&load, version - 1, &last);
        if (err == ERR_NOTFOUND ||
            (err == ERR_OK && deletion_fingerprint(&last) != slot_value(&done->fingerprints, slot)))
            return false;
    }
    return done->idx <= wal_last_idx(events->wal);
}

void deletes_load(struct events *events)
{
    struct deletions *deletions = events->deletions;
    struct buf open_ended = {0}; /* struct load */
    bool lacks_some = false;
    deletions->incomplete = false;
    deletions->withheld.len = 0;
    for (uint32_t slot = 0; slot < events->partitions.count; slot++) {
        struct load load = load_of(events, slot);
        find_end(&load);
        lacks_some |= !take_records(&load);
        if (load.may_lack_end)
            BUF_PUSH(struct load, &open_ended, load);
    }
    /* Only now is it known whether any partition has had deletions, and where the holes are. */
    const uint32_t first_hole = find_first_hole(events);
    for (size_t i = 0; deletions_are_used(deletions) && i < BUF_COUNT(struct load, &open_ended);
         i++) {
        struct load *load = BUF_ITEMS(struct load, &open_ended) + i;
        load->first_hole = first_hole;
        deletions_withhold(deletions, load->partition, end_of_gap(load));
    }
    buf_release(&open_ended);
    if (lacks_some || !deletions_are_known(deletions))
        log_error(events->env->log, "deletion.unreadable",
                  "effect=\"erased events stay on the disk, and %s\" help=\"%s\"",
                  raft_is_alone(events->raft) ? "reads of events that may be erased fail"
                                              : "other replicas answer reads",
                  "sierradb verify shows which part of the log is corrupt");
}

/* Returns the number of parts if there is no such hole. A hole before an intact part lies in the
 * previous segment. */
static uint32_t find_first_hole(const struct events *events)
{
    const struct segments *segments = events->segments;
    uint32_t i = 0;
    for (; i < segments->count; i++) {
        const struct segment *part = &segments->list[i];
        const bool is_corrupt = part->damaged || (part->number == wal_segment(events->wal) &&
                                                  raft_is_damaged(events->raft));
        struct wal_start after;
        if (part->hole_before && (wal_read_start(events->env->disk, events->config,
                                                 part->number + is_corrupt, &after) != ERR_OK ||
                                  after.last_idx > events->deletions->done.idx))
            break;
    }
    return i;
}

static void find_end(struct load *load)
{
    struct events *events = load->events;
    const struct span name = span_str(DELETIONS_STREAM);
    const struct uuid key = deletions_key(load->partition);
    struct stream_ends ends = {0};
    enum err err = versions_ends(events, load->partition, &key, name, &ends);
    load->end = ends.next;
    load->may_lack_end = err != ERR_OK;
    /* A start doesn't load which streams had erasures, so transactions' guards must assume that all
     * had one at the last deletion. */
    if (load->may_lack_end || load->end > 0)
        last_erasures_forget(&events->deletions->last, load->partition, end_of_records(load));
    if (!load->may_lack_end)
        return;
    on_unreadable(events, err);
    struct index_stream found = {0};
    uint32_t part = 0;
    bool holed = false;
    err = segments_find_stream(events->segments, load->partition, name, events->segments->count,
                               &part, &found, &holed);
    if (err == ERR_OK && uuid_equal(&found.partition_key, &key))
        load->end = found.first_version + found.count;
    if (err == ERR_OK || (err == ERR_CORRUPT && holed))
        return;
    on_unreadable(events, err);
    deletions_withhold(events->deletions, load->partition,
                       wal_next_seq(events->wal, load->partition));
}

/* Takes the committed records that aren't done. Returns false if some can't be read. */
static bool take_records(struct load *load)
{
    struct events *events = load->events;
    struct deletions *deletions = events->deletions;
    const uint64_t first = erased_version(&deletions->done, load->slot);
    uint64_t lost_end = 0;
    deletions->has_any |= first > 0 || load->end > 0;
    deletions_set_length(deletions, load->partition, first,
                         slot_value(&deletions->done.fingerprints, load->slot));
    for (uint64_t version = first; version < load->end; version++) {
        struct event_view record;
        const enum err err = read_record(load, version, &record);
        if (err != ERR_OK) {
            on_unreadable(events, err);
            lost_end = version + 1;
        } else if (record.sequence < events->partitions.list[load->slot].watermark) {
            take_record(deletions, &record);
        } else {
            break;
        }
    }
    if (lost_end > 0)
        deletions_withhold(deletions, load->partition, sequence_of_lost(load, lost_end - 1));
    return lost_end == 0;
}

/* A `done` from a copy that went on without this erasure may count its entry as carried out. */
static void take_record(struct deletions *deletions, const struct event_view *record)
{
    struct deletion deletion;
    for (struct span list = record->deletes; deletion_next(&list, &deletion);) {
        if (deletion_erases(&deletion) &&
            receipt_idx(deletion_entry(record->metadata)) <= deletions->done.idx)
            deletions->done.idx = 0;
    }
    deletions_take(deletions, record);
}

/* Returns the sequence after the last record, or in doubt the partition's end. */
static uint64_t end_of_records(const struct load *load)
{
    struct event_view last;
    if (!load->may_lack_end && read_record(load, load->end - 1, &last) == ERR_OK)
        return last.sequence + 1;
    return wal_next_seq(load->events->wal, load->partition);
}

/* Returns the sequence of a record that can't be read, or in doubt a higher one. */
static uint64_t sequence_of_lost(const struct load *load, uint64_t version)
{
    uint64_t sequence = 0;
    const enum err err = find_sequence(load, version, &sequence);
    if (err == ERR_CORRUPT)
        sequence = end_of_gap(load);
    return sequence > 0 ? sequence : wal_next_seq(load->events->wal, load->partition);
}

/* Finds the record's offset in its segment's index, and then bisects the partition's offsets. */
static enum err find_sequence(const struct load *load, uint64_t version, uint64_t *ret_sequence)
{
    struct segments *segments = load->events->segments;
    const struct version_range all = {.below = segments->count, .below_version = load->end};
    struct index *index = NULL;
    struct index_stream records;
    struct index_partition found;
    uint32_t part = 0, offset = 0, low = 0;
    enum err err = segments_find_version(segments, load->partition, span_str(DELETIONS_STREAM),
                                         version, &all, &part, &records);
    if (err != ERR_OK)
        return err;
    if (segments_index(segments, part, &index) != ERR_OK ||
        index_stream_position(index, &records, (uint32_t)(version - records.first_version),
                              &offset) != ERR_OK ||
        index_find_partition(index, load->partition, &found) != ERR_OK)
        return ERR_IO;
    for (uint32_t high = found.count; low < high;) {
        const uint32_t middle = low + ((high - low) / 2);
        uint32_t middle_offset = 0;
        if (index_partition_position(index, &found, middle, &middle_offset) != ERR_OK)
            return ERR_IO;
        if (middle_offset < offset)
            low = middle + 1;
        else
            high = middle;
    }
    *ret_sequence = found.first_seq + low;
    return ERR_OK;
}

/* Returns the sequence after the partition's newest gap from `first_hole` on, or 0 if there is
 * none. Sequences are consecutive, so a hole with the same one on both sides has none of its
 * events. */
static uint64_t end_of_gap(const struct load *load)
{
    struct events *events = load->events;
    struct segments *segments = events->segments;
    uint64_t next = wal_next_seq(events->wal, load->partition);
    bool is_before_hole = false; /* A hole lies between the current part and the event `next`. */
    if (events->partitions.list[load->slot].end_unknown)
        return next;
    for (uint32_t i = segments->count; i-- > 0 && next > 0;) {
        struct index *index = NULL;
        struct index_partition found;
        if (i < load->first_hole && !is_before_hole)
            return 0;
        enum err err = segments_index(segments, i, &index);
        if (err == ERR_OK)
            err = index_find_partition(index, load->partition, &found);
        if (err == ERR_OK ? found.first_seq + found.count != next : err != ERR_NOTFOUND)
            return next;
        if (err == ERR_OK) {
            next = found.first_seq;
            is_before_hole = false;
        }
        is_before_hole |= segments->list[i].hole_before && i >= load->first_hole;
    }
    return is_before_hole ? next : 0;
}

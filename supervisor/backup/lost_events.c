/* Finds the lost events of a log, and only reads the bucket's files. Each segment's checkpoint has
 * every partition's next sequence.
 *
 * 1. A walk over the intact entries and checkpoints follows each partition's sequences. Every
 *    sequence that is skipped is a lost event, whose position lies below the next known one.
 * 2. A stray (remnants.h) recovers the event with its sequence.
 * 3. A copy in a sorted run does too, and replaces a stray, which may have been truncated.
 * 4. The segments' index files give the stream and version of the others. A found record that
 *    contradicts them was truncated from the log, and is forgotten.
 * 5. An event without a record has only an upper limit as its `position`. These limits are passed
 *    back to earlier events, so that positions can ascend in each partition.
 *
 * Only checksummed data is used. The list is exact up to the last intact checkpoint. After that, a
 * partition's last events can be lost without a trace. */
#include "supervisor/backup/lost_events.h"

#include <stdlib.h>

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/runs/file.h"
#include "common/partition_map.h"

struct stray {
    uint64_t segment;
    struct lost_bytes record;
};

struct survey {
    struct lost_events *lost;
    size_t open_gaps;  /* the number of gaps that await the next intact position as their limit */
    struct buf strays; /* struct stray */
    struct buf items;  /* the unpacked items of a run's stream record */
    struct buf trims;  /* the trims of one partition */
};

struct run_listing {
    const struct lost_events *lost;
    lost_stream_fn *each;
    void *ctx;
};

static enum err on_segment(void *ctx, const struct segment_header *header,
                           const struct checkpoint *checkpoint, const uint64_t *next_seq,
                           bool follows_gap);
static enum err on_entry(void *ctx, const struct wal_entry *entry, bool follows_gap);
static void on_stray_event(void *ctx, uint64_t segment, struct span record);
static void close_gaps(struct survey *survey, uint64_t limit);
static void add_missing(struct lost_partition *partition, uint64_t next_seq, uint64_t limit);
static struct lost_event *find(struct lost_events *lost, uint32_t partition, uint64_t sequence,
                               uint64_t segment);
static struct lost_event *take_record(struct lost_events *lost, struct span record,
                                      uint64_t segment);
static void on_run_name(void *ctx, const char *name);
static lost_stream_fn take_copies;
static void read_index(struct survey *survey, uint64_t segment);
static enum err take_stream(struct lost_events *lost, struct index *index,
                            const struct stream_cursor *cursor, struct lost_event **ret_last);
static enum err find_sequence(struct index *index, uint32_t partition, uint32_t offset,
                              uint64_t *ret_sequence);
static void take_trims(struct survey *survey, struct index *index, uint32_t partition,
                       struct lost_event *carrier);
static void pass_limits_back(struct lost_partition *partition);

enum err lost_events_find(struct lost_events *lost, const struct remnants *remnants)
{
    const struct wal_config *config = remnants->config;
    *lost = (struct lost_events){
        .remnants = remnants,
        .slots = slot_count(config->bucket, config->bucket_count, config->partition_count)};
    lost->partitions = calloc(lost->slots + 1, sizeof *lost->partitions);
    ASSERT(lost->partitions != NULL);
    struct survey survey = {.lost = lost};
    const enum err err = remnants_walk(
        remnants, &(struct remnants_visitor){&survey, on_segment, on_entry, on_stray_event});
    close_gaps(&survey, UINT64_MAX);
    for (size_t i = 0; i < BUF_COUNT(struct stray, &survey.strays); i++) {
        const struct stray *stray = BUF_ITEMS(struct stray, &survey.strays) + i;
        struct lost_event *event =
            take_record(lost, lost_events_bytes(lost, stray->record), stray->segment);
        if (event != NULL)
            event->bytes = stray->record;
    }
    lost_events_read_runs(lost, take_copies, &survey);
    for (uint64_t segment = 0; segment < remnants->segments; segment++)
        read_index(&survey, segment);
    for (uint32_t slot = 0; slot < lost->slots; slot++)
        pass_limits_back(&lost->partitions[slot]);
    buf_release(&survey.strays);
    buf_release(&survey.items);
    buf_release(&survey.trims);
    return err;
}

void lost_events_release(struct lost_events *lost)
{
    for (uint32_t slot = 0; slot < lost->slots; slot++)
        buf_release(&lost->partitions[slot].events);
    free(lost->partitions);
    buf_release(&lost->bytes);
    buf_release(&lost->limits);
    *lost = (struct lost_events){0};
}

void lost_events_read_runs(const struct lost_events *lost, lost_stream_fn *each, void *ctx)
{
    struct disk *disk = lost->remnants->disk;
    const enum err err =
        disk->ops->list(disk, RUNS_DIR, on_run_name, &(struct run_listing){lost, each, ctx});
    (void)err; /* Most backups have no runs. */
}

struct lost_bytes lost_events_keep(struct lost_events *lost, struct span bytes)
{
    const struct lost_bytes kept = {lost->bytes.len, (uint32_t)bytes.len};
    buf_append_span(&lost->bytes, bytes);
    return kept;
}

size_t lost_partition_seek(const struct lost_partition *partition, uint64_t sequence)
{
    size_t from = 0;
    for (size_t to = lost_partition_count(partition); from < to;) {
        const size_t middle = from + ((to - from) / 2);
        if (lost_partition_at(partition, middle)->sequence < sequence)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

/* --- step 1: the missing sequences --- */

static enum err on_segment(void *ctx, const struct segment_header *header,
                           const struct checkpoint *checkpoint, const uint64_t *next_seq,
                           bool follows_gap)
{
    struct survey *survey = ctx;
    struct lost_events *lost = survey->lost;
    const struct wal_stamps stamps = wal_checkpoint_stamps(checkpoint);
    survey->open_gaps += follows_gap;
    lost->high = max_u64(lost->high, stamps.high);
    lost->disk_id = checkpoint->disk_id != 0 ? checkpoint->disk_id : lost->disk_id;
    lost->last_checkpoint = header->segment;
    for (uint32_t slot = 0; slot < lost->slots; slot++) {
        if (next_seq[slot] < lost->partitions[slot].next_seq)
            return ERR_INVALID;
        add_missing(&lost->partitions[slot], next_seq[slot], stamps.reached + 1);
    }
    return ERR_OK;
}

static enum err on_entry(void *ctx, const struct wal_entry *entry, bool follows_gap)
{
    struct survey *survey = ctx;
    struct lost_events *lost = survey->lost;
    const struct entry_head *head = entry->head;
    struct event_read first;
    survey->open_gaps += follows_gap;
    lost->high = max_u64(lost->high, entry->position);
    if (head->kind == ENTRY_PREPARE)
        close_gaps(survey, entry->position);
    if (head->kind != ENTRY_TX)
        return ERR_OK;
    struct lost_partition *partition =
        &lost->partitions[slot_of(head->partition, lost->remnants->config->bucket_count)];
    if (!event_read(entry->bytes, &first) || head->first_seq < partition->next_seq)
        return ERR_INVALID;
    close_gaps(survey, first.view.position);
    add_missing(partition, head->first_seq, first.view.position);
    partition->next_seq += head->count;
    return ERR_OK;
}

static void on_stray_event(void *ctx, uint64_t segment, struct span record)
{
    struct survey *survey = ctx;
    const struct stray stray = {segment, lost_events_keep(survey->lost, record)};
    BUF_PUSH(struct stray, &survey->strays, stray);
}

static void close_gaps(struct survey *survey, uint64_t limit)
{
    for (; survey->open_gaps > 0; survey->open_gaps--)
        BUF_PUSH(uint64_t, &survey->lost->limits, limit);
}

static void add_missing(struct lost_partition *partition, uint64_t next_seq, uint64_t limit)
{
    for (; partition->next_seq < next_seq; partition->next_seq++)
        BUF_PUSH(struct lost_event, &partition->events,
                 ((struct lost_event){.sequence = partition->next_seq, .position = limit}));
}

/* Returns the lost event with this sequence, or NULL if it isn't lost. One that is found after the
 * last checkpoint extends its partition. */
static struct lost_event *find(struct lost_events *lost, uint32_t partition, uint64_t sequence,
                               uint64_t segment)
{
    const struct wal_config *config = lost->remnants->config;
    if (partition >= config->partition_count ||
        bucket_of(partition, config->bucket_count) != config->bucket)
        return NULL;
    struct lost_partition *own = &lost->partitions[slot_of(partition, config->bucket_count)];
    if (segment >= lost->last_checkpoint)
        add_missing(own, sequence + 1, UINT64_MAX);
    const size_t i = lost_partition_seek(own, sequence);
    return i < lost_partition_count(own) && lost_partition_at(own, i)->sequence == sequence
               ? lost_partition_at(own, i)
               : NULL;
}

/* Returns the lost event that this record is, whose `bytes` the caller sets, or else NULL. */
static struct lost_event *take_record(struct lost_events *lost, struct span record,
                                      uint64_t segment)
{
    struct event_read read;
    if (!event_read(record, &read))
        return NULL;
    struct lost_event *event = find(lost, read.view.partition, read.view.sequence, segment);
    if (event != NULL) {
        event->known = KNOWN_RECORD;
        event->position = read.view.position;
    }
    return event;
}

/* --- step 3: sorted runs --- */

/* The hash chain proves that a run is of this log. If the checkpoint after the run is lost as well,
 * its ids must do. */
static bool is_of_log(const struct lost_events *lost, const struct run_header *header)
{
    const struct remnants *remnants = lost->remnants;
    const struct run_id *id = &header->id;
    struct wal_start start;
    uint64_t chain = 0;
    if (!uuid_equal(&id->cluster_id, &remnants->config->cluster_id) ||
        id->bucket != remnants->config->bucket || id->disk_id != lost->disk_id ||
        id->to > remnants->segments)
        return false;
    return wal_read_start(remnants->disk, remnants->config, id->to, &start) != ERR_OK ||
           wal_peek_chain(remnants->disk, id->to, &chain) != ERR_OK || chain == header->chain;
}

static void on_run_name(void *ctx, const char *name)
{
    const struct run_listing *listing = ctx;
    struct disk *disk = listing->lost->remnants->disk;
    struct run_file *file = NULL;
    struct run_reader reader = {0};
    struct stream_record stream;
    char path[RUN_PATH_LEN];
    if (!run_file_path_of_name(name, path) || run_file_open(disk, path, &file) != ERR_OK)
        return;
    run_reader_begin(&reader, file, 0);
    if (is_of_log(listing->lost, &file->header)) {
        while (run_reader_next(&reader, disk, &stream) == ERR_OK)
            listing->each(listing->ctx, &stream, file->header.id.to - 1);
    }
    run_reader_release(&reader);
    run_file_free(file);
}

/* A run has only committed events, so its copy replaces a stray record. */
static void take_copies(void *ctx, const struct stream_record *stream, uint64_t segment)
{
    struct survey *survey = ctx;
    struct stream_record unpacked = *stream;
    survey->items.len = 0;
    if (stream_record_unpack(&unpacked, &survey->items) != ERR_OK)
        return;
    const struct span items = unpacked.stored;
    for (size_t at = 0; at < items.len; at += stream_record_item_len(items.ptr + at)) {
        const struct span record = span_of(items.ptr + at, load_u32(items.ptr + at));
        struct lost_event *event =
            record.len > 0 ? take_record(survey->lost, record, segment) : NULL;
        if (event != NULL)
            event->bytes = lost_events_keep(survey->lost, record);
    }
}

/* --- step 4: index files, which a backup has only of corrupt segments --- */

static void read_index(struct survey *survey, uint64_t segment)
{
    const struct remnants *remnants = survey->lost->remnants;
    const struct format_salt salt = wal_salt(remnants->config, segment);
    struct stream_cursor cursor = {.segment = segment};
    char dir[32];
    struct index *index = index_attach(remnants->disk, wal_segment_dir(segment, dir), &salt, NULL);
    while (index_next_stream(index, &cursor) == ERR_OK) {
        struct lost_event *last = NULL;
        if (take_stream(survey->lost, index, &cursor, &last) == ERR_OK && last != NULL &&
            is_deletions(&cursor.stream.partition_key, stream_cursor_name(&cursor)))
            take_trims(survey, index, cursor.partition, last);
    }
    index_free(index);
}

/* Gives the stream's name and versions to its lost events. *ret_last gets the last of those that
 * have no record, if there is one. */
static enum err take_stream(struct lost_events *lost, struct index *index,
                            const struct stream_cursor *cursor, struct lost_event **ret_last)
{
    const struct index_stream *stream = &cursor->stream;
    struct lost_bytes name = {0};
    uint64_t last_sequence = UINT64_MAX;
    for (uint32_t i = 0; i < stream->count; i++) {
        uint32_t offset = 0;
        uint64_t sequence = 0;
        struct event_read record;
        enum err err = index_stream_position(index, stream, i, &offset);
        if (err == ERR_OK)
            err = find_sequence(index, cursor->partition, offset, &sequence);
        if (err != ERR_OK)
            return err;
        struct lost_event *event = find(lost, cursor->partition, sequence, cursor->segment);
        if (event == NULL || (event->known == KNOWN_RECORD &&
                              event_read(lost_events_bytes(lost, event->bytes), &record) &&
                              record.view.version == stream->first_version + i &&
                              span_equal(record.view.stream, stream_cursor_name(cursor))))
            continue;
        if (name.len == 0)
            name = lost_events_keep(lost, stream_cursor_name(cursor));
        *event = (struct lost_event){.sequence = sequence,
                                     .position = event->known == KNOWN_RECORD ? UINT64_MAX
                                                                              : event->position,
                                     .known = KNOWN_STREAM,
                                     .bytes = name,
                                     .partition_key = stream->partition_key,
                                     .version = stream->first_version + i,
                                     .first = stream->first};
        last_sequence = sequence;
    }
    if (last_sequence != UINT64_MAX)
        *ret_last = find(lost, cursor->partition, last_sequence, cursor->segment);
    return ERR_OK;
}

/* Finds the sequence of the event at an offset. A partition's offsets ascend with its sequences. */
static enum err find_sequence(struct index *index, uint32_t partition, uint32_t offset,
                              uint64_t *ret_sequence)
{
    struct index_partition found;
    enum err err = index_find_partition(index, partition, &found);
    for (uint32_t from = 0, to = err == ERR_OK ? found.count : 0; from < to && err == ERR_OK;) {
        const uint32_t middle = from + ((to - from) / 2);
        uint32_t other = 0;
        err = index_partition_position(index, &found, middle, &other);
        if (err == ERR_OK && other == offset) {
            *ret_sequence = found.first_seq + middle;
            return ERR_OK;
        }
        if (other < offset)
            from = middle + 1;
        else
            to = middle;
    }
    return ERR_CORRUPT;
}

/* Any trim in the segment may be that of a lost deletion, so the last lost deletion repeats them
 * all. */
static void take_trims(struct survey *survey, struct index *index, uint32_t partition,
                       struct lost_event *carrier)
{
    struct stream_cursor cursor = {0};
    survey->trims.len = 0;
    while (index_next_stream(index, &cursor) == ERR_OK) {
        const struct index_stream *stream = &cursor.stream;
        if (cursor.partition == partition && stream->first > 0)
            deletion_write(&survey->trims,
                           &(struct deletion){.stream = stream_cursor_name(&cursor),
                                              .partition_key = stream->partition_key,
                                              .next = stream->first_version + stream->count,
                                              .first = stream->first});
    }
    carrier->trims = lost_events_keep(survey->lost, buf_span(&survey->trims));
}

/* Step 5. */
static void pass_limits_back(struct lost_partition *partition)
{
    for (size_t i = lost_partition_count(partition); i-- > 1;) {
        struct lost_event *before = lost_partition_at(partition, i - 1);
        if (before->known != KNOWN_RECORD)
            before->position = min_u64(before->position, lost_partition_at(partition, i)->position);
    }
}

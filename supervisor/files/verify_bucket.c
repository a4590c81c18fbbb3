/* `sierradb verify`, one bucket: every segment is scanned (CRCs, chain, idx, sequences), then its
 * events are followed across segments and looked up in the index files. */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "bucketd/readonly/disk_read.h"
#include "common/assert.h"
#include "bucketd/core/groups/file.h"
#include "bucketd/core/holds/file.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/log/segment.h"
#include "common/stream_name.h"
#include "supervisor/files/escaped.h"
#include "supervisor/files/run_files.h"
#include "supervisor/files/table_files.h"
#include "supervisor/files/running.h"
#include "supervisor/files/verify_bucket.h"
#include "supervisor/files/verify_erased.h"
#include "supervisor/files/verify_index.h"
#include "supervisor/files/verify_links.h"
#include "supervisor/files/verify_positions.h"
#include "supervisor/files/verify_streams.h"
#include "supervisor/files/whole_end.h"

#define HELD_KEEP_BYTES (16u << 20)
#define OUTDATED        "has deleted content that the log has lost; stop the node and remove it"
#define LAST_COPY       "may have the last copy of events; copy it to a safe place before a start"

struct walk {
    struct verify_bucket *out;
    struct disk *disk;
    struct format_salt salt;
    struct wal_config config;
    struct verify_streams *streams;
    struct verify_positions positions;
    struct emptied_events emptied;
    struct verify_erased erased;
    uint64_t *next_seq;  /* by partition */
    bool hole;           /* events before this one are missing: counts may have gone on */
    struct index *index; /* of this segment; NULL: none to compare */
    bool index_bad;
    uint64_t disk_id;              /* says segments/newest */
    struct index_summary *summary; /* of the segments around this one; NULL: none */
    uint64_t segment, edition, batch_offset;
    /* Entries that a CUT may still make dead: copies, in order, checked when the batch after the
     * one that says they are committed begins, or at the segment's end. */
    struct buf held;               /* held_entry, its bytes, ... */
    uint64_t held_done;            /* bytes at its front that were checked */
    uint64_t hint;                 /* committed, by the last batch */
    struct wal_scan_result before; /* the segment before this one */
    bool before_known;
    struct buf scratch, name;
};

struct held_entry {
    uint64_t offset, len, position;
    struct entry_head head;
};

static void numbers_each(void *ctx, const char *name);
static enum err walk_segments(struct walk *walk, const struct buf *numbers);
static bool has_recorded_loss(const struct walk *walk);
static void segments_missing(struct walk *walk, uint64_t first, uint64_t last);
static enum err data_size(struct walk *walk, uint64_t segment, uint64_t *ret_size);
static enum err walk_running(struct walk *walk);
static enum err walk_stopped(struct walk *walk);
static enum err walk_segment(struct walk *walk, bool newest, const struct wal_ends *ends);
static void compare_with_before(struct walk *walk, const struct wal_scan_result *now);
static void open_index(struct walk *walk, bool sealed);
static void close_index(struct walk *walk, uint64_t events);
static void check_names(struct walk *walk);
static void change_summary(struct walk *walk);
static void on_batch(void *ctx, const struct batch_mark *mark);
static void on_entry(void *ctx, const struct wal_entry *entry);
static void on_cut(void *ctx, uint64_t from_idx);
static void check_held(struct walk *walk, uint64_t idx);
static void check_entry(struct walk *walk, const struct wal_entry *entry);
static void check_event(struct walk *walk, const struct event_view *event, uint32_t position);
static void check_stream(struct walk *walk, const struct event_view *event, uint64_t offset);
static void check_blanks(struct walk *walk);
static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what);
static void on_outside_link(void *ctx, const char *path);
static void on_wrong_run(void *ctx, const char *name, bool is_outdated);
static void on_wrong_table(void *ctx, const char *name, bool is_outdated);
static void run_problem(struct walk *walk, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
static void problem(struct walk *walk, uint64_t offset, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
static void problem_in(struct walk *walk, const char *file, uint64_t offset, const char *format,
                       va_list args);
static void index_problem(struct walk *walk, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

enum err verify_bucket(struct verify_bucket *out)
{
    int lock = running_lock(out->dir);
    out->running = lock < 0 && errno == EWOULDBLOCK;
    if (lock < 0 && errno != ENOENT && !out->running)
        return ERR_IO;
    struct walk walk = {
        .out = out,
        .disk = disk_read_open(out->dir),
        .salt = {.cluster_id = out->cluster_id, .bucket = out->bucket},
        .config = {.cluster_id = out->cluster_id,
                   .node = out->node,
                   .bucket = out->bucket,
                   .bucket_count = out->bucket_count,
                   .partition_count = out->partition_count,
                   .replica_count = out->replica_count,
                   .listed = out->listed},
        .streams = verify_streams_new(),
        .positions.lane = position_lane(out->bucket, out->bucket_count),
        .next_seq = calloc(out->partition_count + 1, sizeof(uint64_t)),
    };
    ASSERT(walk.next_seq != NULL);
    struct buf numbers = {0}; /* uint64_t */
    enum err err = walk.disk->ops->list(walk.disk, "segments", numbers_each, &numbers);
    if (err == ERR_OK || err == ERR_NOTFOUND)
        err = walk_segments(&walk, &numbers);
    const uint64_t last_idx = walk.hole ? UINT64_MAX : walk.before.last_idx;
    const char *wrong = verify_erased_end(&walk.erased, walk.segment, last_idx, &walk.segment);
    if (err == ERR_OK && wrong != NULL)
        index_problem(&walk, "%s", wrong);
    if (err == ERR_OK) {
        check_blanks(&walk);
        if (!out->is_backup)
            verify_links(out->dir, on_outside_link, &walk);
        run_files_verify(walk.disk, &walk.emptied, on_wrong_run, &walk);
        table_files_verify(walk.disk, on_wrong_table, &walk);
    }
    if (walk.summary != NULL)
        index_summary_free(walk.summary);
    out->streams = verify_streams_count(walk.streams);
    buf_release(&numbers);
    buf_release(&walk.scratch);
    buf_release(&walk.name);
    buf_release(&walk.held);
    emptied_events_release(&walk.emptied);
    free(walk.next_seq);
    verify_streams_free(walk.streams);
    disk_read_close(walk.disk);
    if (lock >= 0)
        close(lock);
    return err;
}

void verify_bucket_release(struct verify_bucket *out)
{
    for (size_t i = 0; i < out->list_count; i++)
        free(out->list[i].what);
    free(out->list);
    out->list = NULL;
}

/* --- segments --- */

static void numbers_each(void *ctx, const char *name)
{
    struct buf *numbers = ctx;
    char *end = NULL;
    uint64_t number = strtoull(name, &end, 10);
    if (strlen(name) == 10 && *end == '\0')
        buf_append(numbers, &number, sizeof number);
}

/* Segments are numbered from 0 without holes up to the one that segments/newest names. Directories
 * behind that one may be without data.evts: they are segments in preparation. */
static enum err walk_segments(struct walk *walk, const struct buf *numbers)
{
    const uint64_t *list = BUF_ITEMS(uint64_t, numbers);
    size_t count = BUF_COUNT(uint64_t, numbers);
    struct newest_record newest;
    bool is_inferred = false;
    const enum err recorded = walk->out->is_backup
                                  ? wal_newest_read(walk->disk, &walk->salt, &newest)
                                  : wal_newest_find(walk->disk, &walk->salt, &newest, &is_inferred);
    walk->disk_id = recorded == ERR_OK ? newest.disk_id : 0;
    if (walk->disk_id != 0 && !walk->out->running)
        verify_erased_begin(&walk->erased, walk->disk, &walk->config, walk->disk_id);
    uint64_t next = 0, end = recorded == ERR_OK ? newest.segment + 1 : walk->out->had_log;
    enum err err = ERR_OK;
    while (count > 0 && data_size(walk, list[count - 1], NULL) == ERR_NOTFOUND)
        count--;
    /* A running node may have begun segments since the listing, but names none without its file.
     * Only a replica begins a lost log anew. */
    if (walk->out->running &&
        (recorded == ERR_OK ? data_size(walk, newest.segment, NULL) != ERR_NOTFOUND
                            : walk->out->replica_count > 1 || walk->out->listed))
        end = 0;
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        uint64_t number = list[i];
        if (data_size(walk, number, NULL) == ERR_NOTFOUND)
            continue;
        if (number > next)
            segments_missing(walk, next, number - 1);
        walk->segment = walk->salt.segment = number;
        if (next == 0 || number / INDEX_SUMMARY_SEGMENTS != (next - 1) / INDEX_SUMMARY_SEGMENTS)
            change_summary(walk);
        walk->out->end_damaged = walk->out->foreign = false;
        if (i + 1 < count)
            err = walk_segment(walk, false, NULL);
        else
            err = walk->out->running ? walk_running(walk) : walk_stopped(walk);
        next = number + 1;
    }
    if (err == ERR_OK && next < end)
        segments_missing(walk, next, end - 1);
    walk->out->is_behind_record |= next > 0 && next < end;
    walk->out->is_behind_record &= !is_inferred && !has_recorded_loss(walk);
    if (recorded == ERR_CORRUPT)
        index_problem(walk, "segments/newest is corrupt; it is rewritten at startup");
    return err;
}

/* A start or a restore has found the loss, so the record isn't that of a later copy. */
static bool has_recorded_loss(const struct walk *walk)
{
    struct wal_ends ends;
    return wal_ends_read(walk->disk, &walk->salt, &ends) == ERR_OK &&
           ends.by[END_BY_FLUSH].synced == END_LOST;
}

static void segments_missing(struct walk *walk, uint64_t first, uint64_t last)
{
    walk->segment = first;
    walk->before_known = false;
    walk->hole = walk->out->end_damaged = true;
    if (first == last)
        problem(walk, 0, "the file is missing");
    else
        problem(walk, 0, "the file is missing, and those of all segments up to %" PRIu64, last);
}

static enum err data_size(struct walk *walk, uint64_t segment, uint64_t *ret_size)
{
    char dir[32], path[64];
    struct file *file = NULL;
    uint64_t size = 0;
    snprintf(path, sizeof path, "%s/data.evts", wal_segment_dir(segment, dir));
    enum err err = walk->disk->ops->open(walk->disk, path, OPEN_READ, &file);
    if (err != ERR_OK)
        return err;
    err = walk->disk->ops->size(walk->disk, file, &size);
    walk->disk->ops->close(walk->disk, file);
    if (err == ERR_OK && ret_size != NULL)
        *ret_size = size;
    return err;
}

/* The newest segment of a running node: up to the last write that is whole now. */
static enum err walk_running(struct walk *walk)
{
    char path[48], later[48];
    struct whole_end found;
    enum err err = whole_end_find(walk->disk, &walk->config, walk->segment, &found);
    if (err == ERR_OK && found.damaged)
        problem(walk, found.end, "the newest write is corrupt");
    if (err == ERR_OK && found.shortfall != NULL)
        on_problem(walk, WAL_ROT, found.end, found.shortfall);
    if (err == ERR_OK && !found.sealed) {
        wal_data_path(walk->segment, false, path);
        wal_data_path(walk->segment + 1, false, later);
        disk_read_freeze(walk->disk, path, found.end, later);
    }
    err = walk_segment(walk, true, NULL); /* which says what is wrong, if anything */
    disk_read_freeze(walk->disk, NULL, 0, NULL);
    return err;
}

/* The newest segment of a stopped node, as a start will judge it. */
static enum err walk_stopped(struct walk *walk)
{
    struct wal_ends ends;
    const enum err err = wal_ends_read(walk->disk, &walk->salt, &ends);
    ends.is_missing &= !walk->out->is_backup;
    return err == ERR_OK ? walk_segment(walk, true, &ends) : err;
}

static enum err walk_segment(struct walk *walk, bool newest, const struct wal_ends *ends)
{
    struct verify_bucket *out = walk->out;
    struct wal_scan scan = {.ctx = walk,
                            .on_batch = on_batch,
                            .on_entry = on_entry,
                            .on_cut = on_cut,
                            .on_problem = on_problem,
                            .config = &walk->config,
                            .ends = ends};
    struct wal_scan_result result = {0};
    uint64_t size = 0;
    enum err err = data_size(walk, walk->segment, &size);
    if (err != ERR_OK)
        return err;
    open_index(walk, !newest);
    walk->hint = 0;
    err = wal_scan_segment(walk->disk, walk->segment, &walk->salt, &scan, &result);
    check_held(walk, UINT64_MAX);
    close_index(walk, result.events);
    if (err == ERR_OK && !newest && groups_file_is_damaged(walk->disk, &walk->salt, &result))
        index_problem(walk, "the file groups is corrupt; it is rebuilt at startup if needed");
    if (!newest && holds_file_is_damaged(walk->disk, &walk->salt))
        index_problem(walk, "the file holds is corrupt; it is rebuilt at startup if needed");
    out->on_read(out->ctx, max_u64(result.data_end, walk->batch_offset) - walk->batch_offset);
    out->bytes += size;
    out->segments++;
    walk->before_known = err == ERR_OK && walk->before_known;
    if (err == ERR_CORRUPT) { /* reported: nothing tells how it begins, or it isn't this log's */
        out->harmless--;
        walk->hole = out->end_damaged = true;
        out->foreign = result.header.bucket != out->bucket || result.header.node != out->node ||
                       !uuid_equal(&result.header.cluster_id, &out->cluster_id);
        return ERR_OK;
    }
    if (err != ERR_OK)
        return err;
    compare_with_before(walk, &result);
    walk->before = result;
    walk->before_known = true;
    out->entries += result.entries;
    out->events += result.events;
    return ERR_OK;
}

/* What a segment's checkpoint says must be what the segment before it has come to. */
static void compare_with_before(struct walk *walk, const struct wal_scan_result *now)
{
    const struct checkpoint *checkpoint = &now->checkpoint;
    const struct wal_scan_result *before = &walk->before;
    if (now->header.bucket_count != walk->out->bucket_count ||
        now->header.partition_count != walk->out->partition_count)
        problem(walk, 0,
                "header: %" PRIu32 " buckets and %" PRIu32 " partitions, meta.json says other",
                now->header.bucket_count, now->header.partition_count);
    if (!walk->before_known || before->problems > 0)
        return;
    if (checkpoint->last_idx != before->last_idx)
        problem(walk, FORMAT_BLOCK,
                "checkpoint: idx %" PRIu64 ", the segment before ends with %" PRIu64,
                checkpoint->last_idx, before->last_idx);
    else if (checkpoint->last_chain != before->last_chain)
        problem(walk, FORMAT_BLOCK, "checkpoint: the chain is not that of the segment before");
    if (checkpoint->config_idx != before->config_idx)
        problem(walk, FORMAT_BLOCK,
                "checkpoint: configuration of idx %" PRIu64
                ", the segment before ends with %" PRIu64,
                checkpoint->config_idx, before->config_idx);
    const struct wal_stamps stamps = wal_checkpoint_stamps(checkpoint);
    if (stamps.high != before->stamps.high || stamps.reached != before->stamps.reached)
        problem(walk, FORMAT_BLOCK, "checkpoint: the positions aren't those of the segment before");
    if (stamps.step != before->stamps.step)
        problem(walk, FORMAT_BLOCK,
                "checkpoint: the step of a split isn't that of the segment before");
    if (checkpoint->disk_id != now->header.disk_id)
        problem(walk, 0, "header: the disk's id is not that of the checkpoint");
    if (checkpoint->events != before->checkpoint.events + before->events)
        problem(walk, FORMAT_BLOCK,
                "checkpoint: %" PRIu64 " events, the segment before has %" PRIu64,
                checkpoint->events, before->checkpoint.events + before->events);
}

/* --- events --- */

static void on_batch(void *ctx, const struct batch_mark *mark)
{
    struct walk *walk = ctx;
    walk->out->on_read(walk->out->ctx, mark->offset - min_u64(mark->offset, walk->batch_offset));
    walk->batch_offset = mark->offset;
    check_held(walk, walk->hint);
    walk->hint = mark->commit_hint;
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    struct walk *walk = ctx;
    struct held_entry held = {entry->offset, entry->bytes.len, entry->position, *entry->head};
    buf_append(&walk->held, &held, sizeof held);
    buf_append_span(&walk->held, entry->bytes);
}

static void on_cut(void *ctx, uint64_t from_idx)
{
    struct walk *walk = ctx;
    struct held_entry held;
    for (size_t at = walk->held_done; at < walk->held.len; at += sizeof held + held.len) {
        memcpy(&held, walk->held.ptr + at, sizeof held);
        if (held.head.idx >= from_idx) {
            walk->held.len = at;
            return;
        }
    }
}

/* Those up to this idx live. */
static void check_held(struct walk *walk, uint64_t idx)
{
    struct held_entry held;
    while (walk->held_done < walk->held.len) {
        const uint8_t *bytes = walk->held.ptr + walk->held_done;
        memcpy(&held, bytes, sizeof held);
        if (held.head.idx > idx)
            break;
        struct wal_entry entry = {.segment = walk->segment,
                                  .offset = held.offset,
                                  .head = &held.head,
                                  .position = held.position,
                                  .bytes = span_of(bytes + sizeof held, held.len)};
        check_entry(walk, &entry);
        walk->held_done += sizeof held + held.len;
    }
    if (walk->held_done == walk->held.len) {
        buf_clear(&walk->held, HELD_KEEP_BYTES);
        walk->held_done = 0;
    } else if (walk->held_done > walk->held.len / 2) {
        buf_consume(&walk->held, walk->held_done);
        walk->held_done = 0;
    }
}

static void check_entry(struct walk *walk, const struct wal_entry *entry)
{
    uint32_t partition = entry->head->partition;
    verify_positions_on_entry(&walk->positions, entry->head->term,
                              entry->head->kind == ENTRY_BOUND ? entry->position : 0);
    walk->positions.inherited |= walk->hole; /* it may hide the bound that says so */
    const char *wrong = entry->head->kind == ENTRY_PREPARE
                            ? verify_positions_on_event(&walk->positions, entry->position)
                            : NULL;
    if (wrong != NULL)
        problem(walk, entry->offset, "the prepare has %s", wrong);
    if (entry->head->kind != ENTRY_TX || partition >= walk->out->partition_count)
        return;
    uint64_t *next_seq = &walk->next_seq[partition];
    if (entry->head->first_seq != *next_seq && !(walk->hole && entry->head->first_seq > *next_seq))
        problem(walk, entry->offset, "partition %" PRIu32 ": sequence %" PRIu64 " follows %" PRIu64,
                partition, entry->head->first_seq, *next_seq);
    *next_seq = entry->head->first_seq + entry->head->count;
    struct event_view event;
    uint64_t at = 0;
    uint32_t position = 0;
    while (wal_entry_event(entry, &at, &walk->scratch, &event, &position) == ERR_OK) {
        event.partition_key = stream_name_key(&event.partition_key, event.stream);
        check_event(walk, &event, position);
    }
}

static void check_event(struct walk *walk, const struct event_view *event, uint32_t position)
{
    uint64_t offset = position;
    if (uuid_hash(&event->partition_key) % walk->out->partition_count != event->partition)
        problem(walk, offset, "partition %" PRIu32 " is not that of the partition key",
                event->partition);
    if (uuid_hash(&event->event_id) != uuid_hash(&event->partition_key))
        problem(walk, offset, "the event id doesn't carry the hash of the partition key");
    const char *wrong = verify_positions_on_event(&walk->positions, event->position);
    if (wrong != NULL)
        problem(walk, offset, "the event has %s", wrong);
    check_stream(walk, event, offset);
    verify_erased_on_event(&walk->erased, event);
    if ((event->more & MORE_EMPTIED) != 0)
        emptied_events_add(&walk->emptied, event->partition, event->sequence);
    const char *missing = walk->index != NULL && !walk->index_bad
                              ? verify_index_misses(walk->index, &walk->salt, event, position)
                              : NULL;
    if (missing != NULL)
        index_problem(walk, "the event at %" PRIu64 " is not found by its %s", offset, missing);
    if (walk->summary != NULL && !verify_summary_knows(walk->summary, &walk->salt, event))
        index_problem(walk, "the summary doesn't know the event at %" PRIu64, offset);
}

/* Valid until the next call. */
static const char *name_of(struct walk *walk, const struct event_view *event)
{
    buf_clear(&walk->name, SIZE_MAX);
    escaped_print(&walk->name, event->stream);
    buf_append_zeros(&walk->name, 1);
    return (const char *)walk->name.ptr;
}

static void check_stream(struct walk *walk, const struct event_view *event, uint64_t offset)
{
    bool known = false;
    struct verify_stream *stream =
        verify_streams_find(walk->streams, event->partition, event->stream, &known);
    if (!known)
        stream->key = event->partition_key;
    if (event->version != stream->next_version &&
        !(walk->hole && event->version > stream->next_version))
        problem(walk, offset, "stream %s: version %" PRIu64 " where %" PRIu64 " is due",
                name_of(walk, event), event->version, stream->next_version);
    if (!uuid_equal(&stream->key, &event->partition_key))
        problem(walk, offset, "stream %s has a second partition key", name_of(walk, event));
    stream->next_version = event->version + 1;
    if ((event->more & MORE_EMPTIED) != 0)
        verify_streams_on_emptied(walk->streams, stream, event->version, walk->segment);
    if (!verify_streams_trim(walk->streams, stream, event) && !walk->hole)
        problem(walk, offset, "stream %s: a wrong first version", name_of(walk, event));
}

/* An emptied event may lack its deletion for good reasons. That entry may be in a corrupt part,
 * beyond a backup's or a restore's cut, newer than this pass, or still on its way to this replica,
 * which got the segment from another. A rescue, too, writes emptied events. */
static void check_blanks(struct walk *walk)
{
    struct verify_bucket *out = walk->out;
    out->blanks = verify_streams_count_unexplained(walk->streams, &out->blanks_segment);
    if (out->blanks == 0 || walk->hole || out->is_backup || !out->is_original || out->running ||
        out->listed || out->replica_count > 1)
        return;
    out->has_lost_content = true;
    walk->segment = out->blanks_segment;
    problem(walk, 0, "events have lost their content, though this log never deleted them");
}

/* --- the index files --- */

static void open_index(struct walk *walk, bool sealed)
{
    char dir[32];
    walk->index = NULL;
    walk->index_bad = false;
    walk->batch_offset = 0;
    if (!sealed)
        return;
    walk->edition = running_edition(walk->disk, &walk->salt);
    wal_segment_dir(walk->segment, dir);
    enum err err = index_open(walk->disk, dir, &walk->salt, &walk->index);
    if (err == ERR_OK) {
        walk->out->indexes++;
        err = index_check_all(walk->index);
    } else {
        walk->index = NULL;
    }
    if (err == ERR_NOTFOUND)
        walk->out->indexes_missing++; /* a start makes it again */
    else if (err != ERR_OK && index_find_origin(walk->disk, &walk->salt) == ORIGIN_FOREIGN)
        index_problem(walk, "index files are of another data.evts; they are rebuilt at startup");
    else if (err != ERR_OK)
        index_problem(walk, "index files are corrupt; a read or scrubbing will rebuild them");
    walk->index_bad = err != ERR_OK;
}

static void close_index(struct walk *walk, uint64_t events)
{
    if (walk->index == NULL)
        return;
    if (!walk->index_bad && index_event_count(walk->index) != events)
        index_problem(walk, "index has %" PRIu32 " events, data.evts %" PRIu64,
                      index_event_count(walk->index), events);
    else if (!walk->index_bad && events > 0)
        check_names(walk);
    index_free(walk->index);
    walk->index = NULL;
}

/* Segments of older programs have no such file. */
static void check_names(struct walk *walk)
{
    enum err err = index_names_check(walk->disk, &walk->salt);
    if (err != ERR_OK && err != ERR_NOTFOUND)
        index_problem(walk, INDEX_NAMES_FILE " is corrupt; a read or scrubbing will rebuild it");
}

/* The summary of the run of segments that begins here, or around here with the first. */
static void change_summary(struct walk *walk)
{
    struct format_salt salt = walk->salt;
    salt.segment -= salt.segment % INDEX_SUMMARY_SEGMENTS;
    if (walk->summary != NULL)
        index_summary_free(walk->summary);
    walk->summary = NULL;
    enum err err = verify_summary_pages(walk->disk, salt.segment, walk->disk_id);
    if (err == ERR_OK)
        err = index_summary_open(walk->disk, &salt, walk->disk_id, &walk->summary);
    if (err != ERR_OK)
        walk->summary = NULL;
    if (err != ERR_OK && err != ERR_NOTFOUND)
        index_problem(walk, "the summary is corrupt; a read or scrubbing will rebuild it");
}

/* --- problems --- */

static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    struct walk *walk = ctx;
    if (kind == WAL_TORN) {
        walk->out->torn++; /* what an unfinished write left; a start removes it */
        return;
    }
    problem(walk, offset, "%s", what);
    walk->out->is_behind_record |= strcmp(what, WAL_END_UNREACHED) == 0;
    if (offset <= FORMAT_BLOCK)
        walk->out->harmless++; /* what the other copy tells, or the segment before */
    else
        walk->hole = walk->out->end_damaged = true;
}

static void on_outside_link(void *ctx, const char *path)
{
    struct walk *walk = ctx;
    walk->out->has_outside_link = true;
    problem(walk, 0,
            "%s is a symbolic link out of the bucket's directory, which the sandbox doesn't "
            "follow; stop the node, and put what it points to in its place",
            path);
    if (walk->out->problems == walk->out->list_count)
        walk->out->list[walk->out->list_count - 1].file = VERIFY_LINK;
}

/* It is told with its first segment. */
static void on_wrong_run(void *ctx, const char *name, bool is_outdated)
{
    struct walk *walk = ctx;
    walk->segment = strtoull(name, NULL, 10);
    const bool is_last_copy = is_outdated && walk->out->blanks > 0;
    const char *outdated = is_last_copy ? LAST_COPY : OUTDATED;
    run_problem(walk, "the sorted run %s %s", name,
                is_outdated ? outdated : "is corrupt; a read or scrubbing will rebuild it");
    walk->out->harmless -= is_last_copy;
    walk->out->has_lost_content |= is_last_copy;
}

static void on_wrong_table(void *ctx, const char *name, bool is_outdated)
{
    struct walk *walk = ctx;
    walk->segment = strtoull(name + strcspn(name, "0123456789"), NULL, 10);
    run_problem(walk, "the lookup table %s %s", name,
                is_outdated ? OUTDATED : "is corrupt; a lookup or scrubbing will rebuild it");
}

static void run_problem(struct walk *walk, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    walk->out->harmless++;
    problem_in(walk, VERIFY_RUNS, 0, format, args);
    va_end(args);
}

static void problem(struct walk *walk, uint64_t offset, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    problem_in(walk, "data.evts", offset, format, args);
    va_end(args);
}

static void index_problem(struct walk *walk, const char *format, ...)
{
    if (walk->out->running && running_has_replaced(walk->disk, &walk->salt, walk->edition))
        return;
    va_list args;
    va_start(args, format);
    walk->out->harmless++;
    problem_in(walk, "*.*idx", 0, format, args);
    va_end(args);
}

static void problem_in(struct walk *walk, const char *file, uint64_t offset, const char *format,
                       va_list args)
{
    struct verify_bucket *out = walk->out;
    if (out->problems++ >= VERIFY_PROBLEMS_MAX)
        return;
    out->list = realloc(out->list, (out->list_count + 1) * sizeof *out->list);
    ASSERT(out->list != NULL);
    struct verify_problem *entry = &out->list[out->list_count++];
    entry->segment = walk->segment;
    entry->offset = offset;
    entry->file = file;
    ASSERT(vasprintf(&entry->what, format, args) >= 0);
}

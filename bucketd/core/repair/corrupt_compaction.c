/* Copies a corrupt segment batch by batch, in background jobs. There are three passes:
 * 1. CORRUPT_LOCATES notes each stretch of bytes that is no whole record. The old index then tells
 *    which events lie in those stretches (unreadable.h).
 * 2. CORRUPT_LOOKS stops after the first piece in which a byte would change. If there is none, the
 *    compaction is needless.
 * 3. CORRUPT_WRITES writes the new file, and builds its index.
 *
 * All passes run the same code, which builds each new batch in memory. Only the last pass writes
 * it, so the passes can't disagree about what is damaged or what goes.
 *
 * An emptied record is shorter, so everything after it moves. A checksum covers the record's
 * offset, and is computed anew for whole records and marks. Damaged bytes get no new checksum, and
 * stay damaged.
 *
 * Three kinds of whole records are emptied, which leaves their header without their content: the
 * deleted events in `plan`, events that the old index lacks, and prepares that aren't in `kept`.
 *
 * An emptied record stores the log's hash chain after it, which can't be computed without the
 * content. After damage, that value is wrong for the rest of the batch, which is corrupt anyway.
 * The error doesn't spread, because each whole mark states the chain before its batch, and keeps
 * it. */
#include "bucketd/core/repair/corrupt_compaction.h"

#include <stdlib.h>

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/repair/unreadable.h"
#include "common/partition_map.h"

#define PIECE_BYTES (4U << 20)

struct corrupt_compaction {
    struct corrupt_compaction_task task;
    enum corrupt_pass pass;
    struct wal_reader old;
    struct wal_front front;
    struct index *index; /* the old index, or NULL if the segment has none */
    struct unreadable unreadable;
    uint32_t base;
    uint64_t limit;         /* where the old batches end */
    uint64_t at, new_at;    /* the offsets of the current batch in both files */
    struct buf out;         /* the current batch as the new file gets it */
    struct wal_point point; /* the log's point after the last record; wrong after damage */
    uint64_t indexed;       /* how many whole events the old index has */
    uint32_t emptied;
    bool changed;
};

static void begin_pass(struct corrupt_compaction *compaction, enum corrupt_pass pass);
static enum err end_pass(struct corrupt_compaction *compaction);
static enum err finish(struct corrupt_compaction *compaction);
static enum err take_batch(struct corrupt_compaction *compaction);
static enum err find_mark(struct corrupt_compaction *compaction, uint64_t from,
                          uint64_t *ret_offset);
static size_t whole_len(const struct corrupt_compaction *compaction, struct span batch, size_t at,
                        bool only_events);
static enum err take_record(struct corrupt_compaction *compaction, struct span record,
                            uint64_t offset);
static enum err is_indexed(struct corrupt_compaction *compaction, const struct event_view *event,
                           uint64_t offset, bool *ret_is);
static enum err take_damage(struct corrupt_compaction *compaction, struct span bytes,
                            uint64_t offset);
static bool has_no_content(const struct corrupt_compaction *compaction, struct moved place);

enum err corrupt_compaction_open(const struct corrupt_compaction_task *task, struct disk *disk,
                                 struct corrupt_compaction **ret_corrupt)
{
    const struct wal_config *config = task->config;
    const struct format_salt salt = wal_salt(config, task->start->segment);
    struct corrupt_compaction *compaction = calloc(1, sizeof *compaction);
    char path[48];
    ASSERT(compaction != NULL);
    compaction->task = *task;
    compaction->base = wal_salt_base(&salt);
    compaction->front.header.data_start =
        wal_data_start(slot_count(config->bucket, config->bucket_count, config->partition_count));
    wal_data_path(salt.segment, false, path);
    enum err err = wal_reader_open(&compaction->old, disk, path);
    if (err == ERR_OK)
        err = wal_footer_read(&compaction->old, compaction->base, &compaction->front);
    if (err == ERR_OK && task->indexed)
        err = index_open(disk, wal_segment_dir(salt.segment, path), &salt, &compaction->index);
    if (err != ERR_OK) {
        corrupt_compaction_free(compaction);
        return err;
    }
    compaction->limit =
        compaction->front.sealed ? compaction->front.footer.data_end : compaction->old.size;
    begin_pass(compaction, CORRUPT_LOCATES);
    *ret_corrupt = compaction;
    return ERR_OK;
}

enum err corrupt_compaction_piece(struct corrupt_compaction *compaction,
                                  enum corrupt_pass *ret_pass, uint64_t *ret_bytes)
{
    struct rewrite *rewrite = compaction->task.rewrite;
    const uint64_t from = compaction->at;
    enum err err = ERR_OK;
    while (err == ERR_OK && compaction->at < compaction->limit &&
           compaction->at - from < PIECE_BYTES)
        err = take_batch(compaction);
    const uint64_t bytes = (compaction->at - from) * (compaction->pass == CORRUPT_WRITES ? 2 : 1);
    if (err == ERR_OK && compaction->pass == CORRUPT_WRITES)
        err = rewrite->disk->ops->sync(rewrite->disk, rewrite->file);
    if (err == ERR_OK && (compaction->at >= compaction->limit ||
                          (compaction->pass == CORRUPT_LOOKS && compaction->changed)))
        err = end_pass(compaction);
    if (err == ERR_OK) {
        *ret_pass = compaction->pass;
        *ret_bytes = bytes;
    }
    return err;
}

void corrupt_compaction_free(struct corrupt_compaction *compaction)
{
    if (compaction == NULL)
        return;
    wal_reader_close(&compaction->old);
    index_free(compaction->index);
    unreadable_release(&compaction->unreadable);
    buf_release(&compaction->out);
    free(compaction);
}

/* --- passes --- */

static void begin_pass(struct corrupt_compaction *compaction, enum corrupt_pass pass)
{
    compaction->pass = pass;
    compaction->at = compaction->new_at = compaction->front.header.data_start;
    compaction->emptied = 0;
    compaction->changed = false;
}

static enum err end_pass(struct corrupt_compaction *compaction)
{
    const struct corrupt_compaction_task *task = &compaction->task;
    const struct format_salt salt = wal_salt(task->config, 0);
    if (compaction->pass == CORRUPT_WRITES)
        return finish(compaction);
    if (compaction->pass == CORRUPT_LOCATES) {
        begin_pass(compaction, CORRUPT_LOOKS);
        unreadable_add(&compaction->unreadable, compaction->limit,
                       UINT64_MAX); /* The file may be cut off. */
        return compaction->index == NULL
                   ? ERR_OK
                   : unreadable_name(&compaction->unreadable, compaction->index, task->config,
                                     compaction->indexed);
    }
    begin_pass(compaction, compaction->changed ? CORRUPT_WRITES : CORRUPT_NEEDLESS);
    if (compaction->pass == CORRUPT_NEEDLESS)
        return ERR_OK;
    return rewrite_begin(task->rewrite, compaction->old.disk, task->config, task->start, 0,
                         compaction->index != NULL ? index_new(task->hash_seed, &salt) : NULL);
}

/* The new index takes the trims from the old one, because a damaged event may have made some. */
static enum err finish(struct corrupt_compaction *compaction)
{
    struct rewrite *rewrite = compaction->task.rewrite;
    struct segment_footer footer = compaction->front.footer;
    struct stream_cursor cursor = {0};
    enum err err = ERR_NOTFOUND;
    if (compaction->index != NULL) {
        err = unreadable_index(
            &compaction->unreadable, compaction->task.plan, compaction->index, (struct span){0},
            (struct moved){compaction->limit, UINT64_MAX, compaction->new_at}, rewrite->index);
        while (err == ERR_OK && (err = index_next_stream(compaction->index, &cursor)) == ERR_OK) {
            const struct index_stream *stream = &cursor.stream;
            if (stream->first > 0)
                index_trim(rewrite->index, cursor.partition,
                           &(struct deletion){.stream = stream_cursor_name(&cursor),
                                              .partition_key = stream->partition_key,
                                              .next = stream->first_version + stream->count,
                                              .first = stream->first});
        }
    }
    if (err != ERR_NOTFOUND)
        return err;
    rewrite->has_index_files = compaction->index != NULL;
    footer.data_end = rewrite->batch.at.offset = compaction->new_at;
    footer.emptied = compaction->emptied & MARK_ENTRIES_MAX;
    compaction->pass = CORRUPT_WRITTEN;
    err = compaction->front.sealed
              ? wal_footer_write(rewrite->disk, rewrite->file, compaction->base, &footer)
              : ERR_OK;
    if (err == ERR_OK && rewrite->has_index_files) /* The index files name that footer. */
        err = index_write(rewrite->index, rewrite->disk, REWRITE_DIR, &rewrite->salt);
    return err;
}

/* --- a batch --- */

/* Copies the batch at compaction->at. A batch whose mark is damaged reaches to the next whole
 * mark. */
static enum err take_batch(struct corrupt_compaction *compaction)
{
    struct rewrite *rewrite = compaction->task.rewrite;
    struct batch_mark mark = {0};
    const uint8_t *bytes = NULL;
    uint64_t end = 0;
    const size_t mark_len = min_u64(BATCH_MARK_BYTES, compaction->limit - compaction->at);
    enum err err = wal_reader_get(&compaction->old, compaction->at, mark_len, &bytes);
    const bool marked = err == ERR_OK && mark_len == BATCH_MARK_BYTES &&
                        batch_read_mark(compaction->base, compaction->at, bytes, &mark) &&
                        mark.bytes <= compaction->limit - compaction->at;
    if (marked)
        end = compaction->at + mark.bytes;
    else if (err == ERR_OK)
        err = find_mark(compaction, compaction->at + 1, &end);
    if (err == ERR_OK)
        err = wal_reader_get(&compaction->old, compaction->at, end - compaction->at, &bytes);
    if (err != ERR_OK)
        return err;
    const struct span batch = span_of(bytes, end - compaction->at);
    buf_clear(&compaction->out, 2 * (size_t)PIECE_BYTES);
    buf_append(&compaction->out, bytes, marked ? BATCH_MARK_BYTES : 0);
    compaction->point = mark.before;
    for (size_t at = compaction->out.len, len = 0; at < batch.len && err == ERR_OK; at += len) {
        len = whole_len(compaction, batch, at, false);
        if (len > 0) {
            err = take_record(compaction, span_of(bytes + at, len), compaction->at + at);
            continue;
        }
        len = 1;
        while (at + len < batch.len && whole_len(compaction, batch, at + len, true) == 0)
            len++;
        err = take_damage(compaction, span_of(bytes + at, len), compaction->at + at);
    }
    if (marked)
        batch_move(compaction->base, compaction->new_at, &compaction->out);
    if (err == ERR_OK && compaction->pass == CORRUPT_WRITES)
        err = rewrite->disk->ops->pwrite(rewrite->disk, rewrite->file, compaction->new_at,
                                         compaction->out.ptr, compaction->out.len);
    compaction->at = end;
    compaction->new_at += compaction->out.len;
    return err;
}

/* Finds the first whole mark at or after `from`. *ret_offset is compaction->limit if there is
 * none. */
static enum err find_mark(struct corrupt_compaction *compaction, uint64_t from,
                          uint64_t *ret_offset)
{
    for (; from + BATCH_MARK_BYTES <= compaction->limit; from++) {
        struct batch_mark mark;
        const uint8_t *bytes = NULL;
        const enum err err = wal_reader_get(&compaction->old, from, BATCH_MARK_BYTES, &bytes);
        if (err != ERR_OK)
            return err;
        if (batch_read_mark(compaction->base, from, bytes, &mark)) {
            *ret_offset = from;
            return ERR_OK;
        }
    }
    *ret_offset = compaction->limit;
    return ERR_OK;
}

/* Returns the length of the whole record that begins at `at`, or 0 if none does. Among damaged
 * bytes, only events and prepares are looked for: checking their form first spares most of the
 * checksums. */
static size_t whole_len(const struct corrupt_compaction *compaction, struct span batch, size_t at,
                        bool only_events)
{
    const struct span rest = span_of(batch.ptr + at, batch.len - at);
    const uint64_t len = wal_record_len(rest);
    struct event_read event;
    struct prepare prepare;
    if (len == 0 || len > rest.len ||
        (only_events && !event_read(rest, &event) &&
         !prepare_read(span_of(rest.ptr, len), &prepare, NULL)))
        return 0;
    return load_u32(rest.ptr) ==
                   wal_record_crc(compaction->base, compaction->at + at, rest.ptr, len)
               ? len
               : 0;
}

/* An event that the index lacks was truncated from the log by Raft, and only its bytes are left. It
 * is emptied, because its append was usually repeated, with the same content. */
static enum err take_record(struct corrupt_compaction *compaction, struct span record,
                            uint64_t offset)
{
    struct buf *out = &compaction->out;
    struct wal_point *point = &compaction->point;
    const size_t start = out->len;
    const uint64_t position = compaction->new_at + start;
    struct event_read event;
    const struct event_view *view = &event.view;
    struct prepare prepare = {.emptied = true};
    bool goes = false, lives = true;
    if (event_read(record, &event)) {
        const enum err err =
            compaction->index != NULL ? is_indexed(compaction, view, offset, &lives) : ERR_OK;
        if (err != ERR_OK)
            return err;
        const bool was_empty = (view->more & MORE_EMPTIED) != 0;
        goes = !was_empty && (!lives || erasures_have(compaction->task.plan, view->partition,
                                                      view->stream, view->version));
        point->term = event.term != 0 ? event.term : point->term;
        point->chain =
            was_empty ? event.chain : wal_chain(point->chain, point->term, record.ptr, record.len);
        compaction->emptied += lives && (goes || was_empty);
        compaction->indexed += lives;
        if (compaction->pass == CORRUPT_WRITES && compaction->index != NULL && lives)
            index_add(compaction->task.rewrite->index,
                      &(struct index_event){.event_id = view->event_id,
                                            .partition = view->partition,
                                            .sequence = view->sequence,
                                            .version = view->version,
                                            .partition_key = view->partition_key,
                                            .stream = view->stream,
                                            .name = view->name,
                                            .event_tags = goes ? (struct span){0} : view->tags,
                                            .position = (uint32_t)position});
    } else {
        struct wal_record other;
        if (wal_record_read(record, point, &other) != NULL)
            return ERR_CORRUPT; /* A whole record of a later version may hold anything. */
        goes = prepare_read(record, &prepare, NULL) && !prepare.emptied &&
               !kept_has_id(compaction->task.kept, &prepare.transaction_id);
    }
    if (goes && !prepare.emptied)
        prepare_write_emptied(out, &prepare, point->term, point->chain);
    else if (goes)
        out->len += event_write_emptied(buf_reserve(out, record.len + EVENT_BYTES_BOUND), &event,
                                        point->chain);
    else
        buf_append_span(out, record);
    store_u32(out->ptr + start,
              wal_record_crc(compaction->base, position, out->ptr + start, out->len - start));
    compaction->changed |= goes;
    return ERR_OK;
}

static enum err is_indexed(struct corrupt_compaction *compaction, const struct event_view *event,
                           uint64_t offset, bool *ret_is)
{
    struct index_partition found;
    uint32_t position = 0;
    enum err err = index_find_partition(compaction->index, event->partition, &found);
    if (err == ERR_OK && event->sequence - found.first_seq < found.count)
        err = index_partition_position(compaction->index, &found,
                                       (uint32_t)(event->sequence - found.first_seq), &position);
    if (err != ERR_OK && err != ERR_NOTFOUND)
        return err;
    *ret_is = position == offset;
    return ERR_OK;
}

/* Copies a damaged stretch, and blanks the deleted events in it. Only an index can tell whose bytes
 * these are, because an event's own stream and version may be the damaged part. Without an index,
 * the bytes may neither be overwritten nor be taken for harmless. */
static enum err take_damage(struct corrupt_compaction *compaction, struct span bytes,
                            uint64_t offset)
{
    const struct moved place = {offset, offset + bytes.len,
                                compaction->new_at + compaction->out.len};
    uint8_t *copy = buf_extend(&compaction->out, bytes.len);
    memcpy(copy, bytes.ptr, bytes.len);
    if (compaction->index == NULL)
        return has_no_content(compaction, place) ? ERR_OK : ERR_CORRUPT;
    if (compaction->pass == CORRUPT_LOCATES) {
        unreadable_add(&compaction->unreadable, place.from, place.to);
        return ERR_OK;
    }
    unreadable_erase(&compaction->unreadable, compaction->task.plan, place, copy);
    compaction->changed |= memcmp(copy, bytes.ptr, bytes.len) != 0;
    if (compaction->pass == CORRUPT_WRITES)
        return unreadable_index(&compaction->unreadable, compaction->task.plan, compaction->index,
                                bytes, place, compaction->task.rewrite->index);
    return ERR_OK;
}

/* Whether the stretch is exactly a batch's mark, or the footer. */
static bool has_no_content(const struct corrupt_compaction *compaction, struct moved place)
{
    const uint64_t len = place.to - place.from;
    const bool is_footer = !compaction->front.sealed && place.to == compaction->limit &&
                           len == sizeof(struct segment_footer);
    return place.from == compaction->at && (len == BATCH_MARK_BYTES || is_footer);
}

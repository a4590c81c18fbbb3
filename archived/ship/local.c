/* Passes a bucket's committed entries to an object's writer, with the reader that serves lagging
 * replicas (bucketd/core/log/history.h).
 *
 * Compaction replaces segment files. Each segment has a stamp, derived from its header, which
 * changes then.
 *
 * If a step has a cut, local_read goes on to the last entry at or below that position. Before an
 * upload, it checks that each prepare of a two-phase commit that compaction has emptied is settled
 * by step->settled_by_idx, and sets lacks_parts otherwise: a restore could then neither complete
 * that transaction nor find its events. */
#include "archived/ship/local.h"

#include "bucketd/core/log/prepare.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/readonly/cut_point.h"
#include "bucketd/readonly/disk_read.h"

struct pass {
    struct local_log *log;
    struct history_read *cursor;
    struct local_reading *reading;
    struct buf emptied; /* struct uuid: the emptied prepares that aren't settled yet */
};

static struct local_segment read_segment(const struct local_log *log, uint64_t number,
                                         const struct local_segment *known);
static enum err take_up_to(struct pass *pass, uint64_t last);
static enum err look_ahead(struct pass *pass, uint64_t last,
                           bool (*each)(struct pass *, const struct wal_entry *, uint64_t *),
                           uint64_t *found);
static bool find_cut(struct pass *pass, const struct wal_entry *entry, uint64_t *end);
static bool find_settled(struct pass *pass, const struct wal_entry *entry, uint64_t *open);

static size_t count_of(const struct local_log *log)
{
    return BUF_COUNT(struct local_segment, &log->segments);
}

static struct local_segment *segment_at(const struct local_log *log, size_t number)
{
    return &BUF_ITEMS(struct local_segment, &log->segments)[number];
}

/* A segment that can't be read may lack its `after`, so the result can be too high. */
static uint64_t end_of(const struct local_log *log, size_t number)
{
    while (++number < count_of(log)) {
        if (segment_at(log, number)->stamp != 0)
            return segment_at(log, number)->after;
    }
    return UINT64_MAX;
}

/* Returns the number of the segment that has the entry after idx. */
static size_t find_segment(const struct local_log *log, uint64_t idx)
{
    size_t number = count_of(log) - 1;
    while (number > 0 && segment_at(log, number)->after > idx)
        number--;
    return number;
}

void local_open(struct local_log *log, const struct config *config, const struct uuid *cluster_id,
                uint32_t bucket)
{
    *log = (struct local_log){.dir = layout_bucket(config->dir, bucket),
                              .salt = {.cluster_id = *cluster_id, .bucket = bucket},
                              .front_bytes = wal_data_start(slot_count(bucket, config->bucket.count,
                                                                       config->partition.count))};
    log->disk = disk_read_open(log->dir.text);
    for (unsigned i = 0; i < PLAN_SLOTS; i++)
        history_init(&log->cursors[i], &log->salt);
}

void local_close(struct local_log *log)
{
    for (unsigned i = 0; i < PLAN_SLOTS; i++)
        history_release(&log->cursors[i]);
    disk_read_close(log->disk);
    buf_release(&log->segments);
}

/* --- Segments --- */

/* The bucket writes beyond the end with direct I/O, so cached pages there would only cost it
 * time. */
void local_set_end(struct local_log *log, struct lsn durable)
{
    log->durable = durable;
    wal_data_path(durable.segment, false, log->active_path);
    disk_read_freeze(log->disk, log->active_path, durable.offset, NULL);
    while (count_of(log) <= durable.segment) {
        const struct local_segment before = {
            .after = count_of(log) > 0 ? segment_at(log, count_of(log) - 1)->after : 0};
        const struct local_segment segment = read_segment(log, count_of(log), &before);
        BUF_PUSH(struct local_segment, &log->segments, segment);
    }
}

void local_look(struct local_log *log, uint64_t after, uint64_t last, struct plan *plan)
{
    for (size_t number = after == 0 ? 0 : find_segment(log, after);
         number < count_of(log) && segment_at(log, number)->after < last; number++) {
        struct local_segment *known = segment_at(log, number);
        const struct local_segment segment = read_segment(log, number, known);
        if (segment.stamp == known->stamp)
            continue;
        plan_on_rewritten(plan, known->after, end_of(log, number));
        *known = segment;
    }
    /* A replica that was refilled from its leader may have fewer segments than before. */
    if (last == UINT64_MAX)
        log->segments.len = (log->durable.segment + 1) * sizeof(struct local_segment);
}

static struct local_segment read_segment(const struct local_log *log, uint64_t number,
                                         const struct local_segment *known)
{
    struct local_segment segment = {.after = known->after};
    struct format_salt salt = log->salt;
    struct segment_header header;
    struct wal_reader reader;
    struct wal_front front;
    struct buf what = {0};
    uint64_t *next_seq = NULL;
    char path[48];
    salt.segment = number;
    wal_data_path(number, false, path);
    if (wal_header_peek(log->disk, &salt, &header) != ERR_OK)
        return segment;
    /* A refilled replica has a new disk_id, and each rewrite of a segment a new edition. The stamp
     * 0 is kept for a segment that can't be read. */
    const uint64_t stamp = (header.disk_id + header.edition) | 1U;
    if (stamp == known->stamp)
        return *known;
    if (wal_reader_open(&reader, log->disk, path) != ERR_OK)
        return segment;
    reader.size = min_u64(reader.size, log->front_bytes);
    if (wal_front_read(&reader, &salt, NULL, &front, &next_seq, &what) == ERR_OK)
        segment = (struct local_segment){.after = front.checkpoint.last_idx,
                                         .stamp = stamp,
                                         .begun_ms = header.begun_ms,
                                         .is_rewritten = header.edition != 0};
    wal_reader_close(&reader);
    free(next_seq);
    buf_release(&what);
    return segment;
}

uint64_t local_rewritten_idx(const struct local_log *log)
{
    for (size_t number = count_of(log); number-- > 0;) {
        if (segment_at(log, number)->is_rewritten)
            return end_of(log, number);
    }
    return 0;
}

/* --- Entries --- */

enum err local_read(struct local_log *log, struct local_reading *reading)
{
    const struct step *step = reading->step;
    unsigned cursor = step->work == WORK_SHIP ? 0 : 1;
    while (log->is_reading[cursor])
        cursor = (cursor + 1) % PLAN_SLOTS;
    log->is_reading[cursor] = true;
    struct pass pass = {.log = log, .cursor = &log->cursors[cursor], .reading = reading};
    uint64_t last = step->last;
    uint64_t open = 0;
    reading->before = reading->last = (struct wal_point){.idx = step->after};
    enum err err = take_up_to(&pass, last);
    if (err == ERR_OK && reading->last.idx == last && step->cut.position != 0)
        err = look_ahead(&pass, step->cut.second_idx, find_cut, &last);
    if (err == ERR_OK && reading->last.idx >= step->last)
        err = take_up_to(&pass, last);
    if (err == ERR_OK && pass.emptied.len > 0 && step->kind == STEP_WRITE)
        err = look_ahead(&pass, step->settled_by_idx, find_settled, &open);
    reading->is_complete = reading->last.idx == last;
    reading->lacks_parts = pass.emptied.len > 0;
    reading->damaged_segment = pass.cursor->damaged_segment;
    buf_release(&pass.emptied);
    buf_release(&pass.cursor->entries);
    log->is_reading[cursor] = false;
    return err;
}

/* Reads the first entries of (after, last] into cursor->entries. */
static enum err read_some(struct pass *pass, uint64_t after, uint64_t last)
{
    struct history_read *cursor = pass->cursor;
    cursor->durable = pass->log->durable;
    cursor->from_idx = after + 1;
    cursor->to_idx = last;
    cursor->bytes = WAL_READ_BYTES;
    history_work(&cursor->job, pass->log->disk);
    pass->reading->on_read(pass->reading->ctx, cursor->entries.len);
    return cursor->err;
}

/* The result points into the cursor's buffer. */
static struct wal_entry entry_at(const struct history_read *cursor, size_t at,
                                 struct entry_head *head)
{
    memcpy(head, cursor->entries.ptr + at, sizeof *head);
    return (struct wal_entry){
        .head = head,
        .bytes = span_of(cursor->entries.ptr + at + sizeof *head, head->len - sizeof *head)};
}

/* Passes the entries that were read to the writer, as one block. They move to the front of the
 * buffer, without their headers. Returns false if not all of them fit. */
static bool take_block(struct pass *pass, struct object_block block)
{
    struct local_reading *reading = pass->reading;
    struct history_read *cursor = pass->cursor;
    struct entry_head head;
    uint64_t open;
    size_t len = 0;
    size_t at = 0;
    for (; at < cursor->entries.len; at += head.len) {
        const struct wal_entry entry = entry_at(cursor, at, &head);
        const uint64_t size = reading->writer->size + len;
        if (size > 0 && size + entry.bytes.len > reading->bytes_max)
            break;
        struct prepare prepare;
        if (head.kind == ENTRY_PREPARE && prepare_read(entry.bytes, &prepare, NULL) &&
            prepare.emptied)
            BUF_PUSH(struct uuid, &pass->emptied, prepare.transaction_id);
        (void)find_settled(pass, &entry, &open);
        memmove(cursor->entries.ptr + len, entry.bytes.ptr, entry.bytes.len);
        len += entry.bytes.len;
        reading->last = (struct wal_point){head.idx, head.term, head.chain};
    }
    object_writer_add(reading->writer, block, cursor->entries.ptr, len);
    history_rewind(cursor, &reading->last);
    return at == cursor->entries.len;
}

/* Takes entries up to `last`, or until the object is full. No block spans two segments. */
static enum err take_up_to(struct pass *pass, uint64_t last)
{
    struct local_reading *reading = pass->reading;
    for (bool fits = true; fits && reading->last.idx < last;) {
        const uint64_t idx = reading->last.idx;
        const size_t number = find_segment(pass->log, idx);
        const struct local_segment segment = *segment_at(pass->log, number);
        const enum err err = read_some(pass, idx, min_u64(last, end_of(pass->log, number)));
        if (err != ERR_OK)
            return err;
        if (idx == reading->step->after)
            reading->before = reading->last =
                (struct wal_point){idx, pass->cursor->prev_term, pass->cursor->prev_chain};
        const bool begins = segment.after == idx && segment.stamp != 0;
        fits = take_block(
            pass, (struct object_block){.begins_segment = begins, .begun_ms = segment.begun_ms});
    }
    return ERR_OK;
}

/* Shows `each` the entries after those that were taken, until it returns false. */
static enum err look_ahead(struct pass *pass, uint64_t last,
                           bool (*each)(struct pass *, const struct wal_entry *, uint64_t *),
                           uint64_t *found)
{
    struct history_read *cursor = pass->cursor;
    struct wal_point back = pass->reading->last;
    bool goes_on = true;
    for (uint64_t idx = back.idx; goes_on && idx < last; idx = cursor->last_idx) {
        const enum err err = read_some(pass, idx, last);
        if (err != ERR_OK)
            return err;
        if (idx == back.idx)
            back = (struct wal_point){idx, cursor->prev_term, cursor->prev_chain};
        struct entry_head head;
        for (size_t at = 0; goes_on && at < cursor->entries.len; at += head.len) {
            const struct wal_entry entry = entry_at(cursor, at, &head);
            goes_on = each(pass, &entry, found);
        }
    }
    if (back.idx < last)
        history_rewind(cursor, &back);
    return ERR_OK;
}

/* Moves *end to each entry at or below the cut's position. A leader assigns positions in ascending
 * order, so the first higher one ends the search. */
static bool find_cut(struct pass *pass, const struct wal_entry *entry, uint64_t *end)
{
    uint64_t position;
    if (!cut_point_position(entry, &position))
        return true;
    if (position <= pass->reading->step->cut.position)
        *end = entry->head->idx;
    return position <= pass->reading->step->cut.position;
}

/* Drops the prepare that this entry settles, if any. Returns whether emptied prepares are left. */
static bool find_settled(struct pass *pass, const struct wal_entry *entry, uint64_t *open)
{
    struct uuid *ids = BUF_ITEMS(struct uuid, &pass->emptied);
    struct settled settled;
    *open = BUF_COUNT(struct uuid, &pass->emptied);
    if (entry->head->kind != ENTRY_SETTLED || !settled_read(entry->bytes, &settled))
        return *open > 0;
    for (size_t i = *open; i-- > 0;) {
        if (uuid_equal(&ids[i], &settled.transaction_id))
            ids[i] = ids[--*open];
    }
    pass->emptied.len = *open * sizeof *ids;
    return *open > 0;
}

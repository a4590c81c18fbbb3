/* Walks over a corrupt log in its order, and does this for each segment:
 * 1. A first pass, the same as in recovery, notes the *live* entries, which are intact and weren't
 *    truncated by Raft (on_cut), and the offsets of the corrupt places.
 * 2. The live entries are visited. An entry whose idx isn't the next one follows a gap.
 * 3. If there is a corrupt place between two of them, those bytes are searched at every offset for
 *    strays. A segment whose checkpoint is lost is searched in this way as a whole.
 *
 * A record's checksum is salted with its cluster, bucket, segment and offset. So bytes within a
 * payload, or left by another file, aren't taken for a stray. */
#include "supervisor/backup/remnants.h"

#include "bucketd/core/log/segment.h"
#include "common/partition_map.h"

/* A stray without events is looked for only up to this length, unless it follows another record.
 * Random bytes often begin like one, and each would cost a checksum of that length. */
#define STRAY_ENTRY_BYTES_MAX (64U << 10)

struct live_entry {
    struct entry_head head;
    uint64_t offset, position;
};

struct walk {
    const struct remnants *remnants;
    const struct remnants_visitor *visitor;
    uint64_t last_idx; /* The log is accounted for up to this entry. */

    uint64_t segment;
    struct wal_reader reader;
    struct buf live;    /* struct live_entry */
    struct buf corrupt; /* the offsets of the corrupt places, as ascending uint64_t */
};

static enum err walk_segment(struct walk *walk);
static enum err search_file(struct walk *walk);
static enum err visit_entries(struct walk *walk, uint64_t data_start);
static enum err search_strays(struct walk *walk, uint64_t from, uint64_t to);
static size_t stray_len(const struct walk *walk, struct span bytes, uint64_t offset,
                        bool follows_record);
static enum err visit_stray(struct walk *walk, struct span bytes, uint64_t offset);
static void on_entry(void *ctx, const struct wal_entry *entry);
static void on_cut(void *ctx, uint64_t from_idx);
static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what);

enum err remnants_walk(const struct remnants *remnants, const struct remnants_visitor *visitor)
{
    struct walk walk = {.remnants = remnants, .visitor = visitor};
    enum err err = ERR_OK;
    for (; err == ERR_OK && walk.segment < remnants->segments; walk.segment++)
        err = walk_segment(&walk);
    buf_release(&walk.live);
    buf_release(&walk.corrupt);
    return err;
}

static enum err walk_segment(struct walk *walk)
{
    const struct remnants *remnants = walk->remnants;
    const struct remnants_visitor *visitor = walk->visitor;
    const struct wal_scan scan = {
        .ctx = walk, .on_entry = on_entry, .on_cut = on_cut, .on_problem = on_problem};
    struct wal_front front;
    struct wal_pass pass;
    enum err err = wal_pass_open(&pass, &walk->reader, remnants->disk, remnants->config,
                                 walk->segment, &scan, &front);
    if (err == ERR_NOTFOUND)
        return ERR_OK;
    if (err != ERR_OK)
        return err == ERR_IO ? err : search_file(walk);
    if (front.header_bad)
        front.header.begun_ms = 0;
    if (visitor->on_segment != NULL)
        err = visitor->on_segment(visitor->ctx, &front.header, &front.checkpoint,
                                  pass.state.next_seq, front.checkpoint.last_idx != walk->last_idx);
    walk->last_idx = front.checkpoint.last_idx;
    walk->live.len = walk->corrupt.len = 0;
    /* A `complete` segment's bad end counts as corruption (WAL_ROT) instead of a torn write. */
    pass.deep = false;
    pass.complete = front.sealed || walk->segment + 1 < remnants->segments;
    if (err == ERR_OK)
        err = wal_pass_run(&pass);
    if (err == ERR_OK)
        err = visit_entries(walk, front.header.data_start);
    wal_pass_close(&pass);
    return err;
}

/* Searches a segment whose beginning is unknown, so that all of its records are strays. */
static enum err search_file(struct walk *walk)
{
    char path[48];
    wal_data_path(walk->segment, false, path);
    enum err err = wal_reader_open(&walk->reader, walk->remnants->disk, path);
    if (err != ERR_OK)
        return err;
    err = search_strays(walk, 0, walk->reader.size);
    wal_reader_close(&walk->reader);
    return err;
}

static enum err visit_entries(struct walk *walk, uint64_t data_start)
{
    const struct live_entry *live = BUF_ITEMS(struct live_entry, &walk->live);
    const size_t count = BUF_COUNT(struct live_entry, &walk->live);
    const uint64_t *corrupt = BUF_ITEMS(uint64_t, &walk->corrupt);
    size_t passed = 0;
    uint64_t from = data_start;
    enum err err = ERR_OK;
    for (size_t i = 0; i <= count && err == ERR_OK; i++) {
        const uint64_t to = i < count ? live[i].offset : walk->reader.size;
        const size_t before = passed;
        while (passed < BUF_COUNT(uint64_t, &walk->corrupt) && corrupt[passed] <= to)
            passed++;
        if (passed > before && from < to)
            err = search_strays(walk, from, to);
        if (i == count || err != ERR_OK)
            break;
        const struct entry_head *head = &live[i].head;
        struct wal_entry entry = {.segment = walk->segment,
                                  .offset = to,
                                  .head = head,
                                  .bytes.len = head->len - sizeof *head,
                                  .position = live[i].position};
        err = wal_reader_get(&walk->reader, to, entry.bytes.len, &entry.bytes.ptr);
        if (err == ERR_OK && walk->visitor->on_entry != NULL)
            err = walk->visitor->on_entry(walk->visitor->ctx, &entry,
                                          head->idx != walk->last_idx + 1);
        walk->last_idx = head->idx;
        from = to + entry.bytes.len;
    }
    return err;
}

/* --- step 3: records within corrupt batches --- */

static enum err search_strays(struct walk *walk, uint64_t from, uint64_t to)
{
    const uint8_t *bytes = NULL;
    enum err err = wal_reader_get(&walk->reader, from, to - from, &bytes);
    for (size_t at = 0, len = 0; err == ERR_OK && at < to - from; at += max_u64(len, 1)) {
        len = stray_len(walk, span_of(bytes + at, to - from - at), from + at, len > 0);
        if (len > 0)
            err = visit_stray(walk, span_of(bytes + at, len), from + at);
    }
    return err;
}

/* Returns the length of the intact record that the bytes begin with, or 0. */
static size_t stray_len(const struct walk *walk, struct span bytes, uint64_t offset,
                        bool follows_record)
{
    const struct wal_config *config = walk->remnants->config;
    const uint64_t len = wal_record_len(bytes);
    if (len == 0 || len > bytes.len)
        return 0;
    struct event_read event;
    const bool is_plausible =
        event_read(bytes, &event)
            ? event.view.partition < config->partition_count &&
                  bucket_of(event.view.partition, config->bucket_count) == config->bucket
            : (bytes.ptr[event_flags_at(bytes)] & ENTRY_TX) == 0 &&
                  (follows_record || len <= STRAY_ENTRY_BYTES_MAX);
    const struct format_salt salt = wal_salt(config, walk->segment);
    return is_plausible && load_u32(bytes.ptr) ==
                               wal_record_crc(wal_salt_base(&salt), offset, bytes.ptr, len)
               ? len
               : 0;
}

static enum err visit_stray(struct walk *walk, struct span bytes, uint64_t offset)
{
    const struct remnants_visitor *visitor = walk->visitor;
    struct wal_record record;
    if ((bytes.ptr[event_flags_at(bytes)] & ENTRY_TX) != 0) {
        if (visitor->on_stray_event != NULL)
            visitor->on_stray_event(visitor->ctx, walk->segment, bytes);
        return ERR_OK;
    }
    if (visitor->on_entry == NULL ||
        wal_record_read(bytes, &(struct wal_point){0}, &record) != NULL ||
        record.kind == RECORD_VOTE || record.kind == RECORD_CUT)
        return ERR_OK;
    /* Raft's votes and truncations, which are skipped above, are records but no entries. */
    record.entry.idx = record.entry.chain = 0;
    const struct wal_entry entry = {.segment = walk->segment,
                                    .offset = offset,
                                    .head = &record.entry,
                                    .bytes = bytes,
                                    .position = record.position};
    return visitor->on_entry(visitor->ctx, &entry, true);
}

/* --- step 1 --- */

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    struct walk *walk = ctx;
    BUF_PUSH(struct live_entry, &walk->live,
             ((struct live_entry){*entry->head, entry->offset, entry->position}));
}

static void on_cut(void *ctx, uint64_t from_idx)
{
    struct walk *walk = ctx;
    const struct live_entry *live = BUF_ITEMS(struct live_entry, &walk->live);
    size_t count = BUF_COUNT(struct live_entry, &walk->live);
    while (count > 0 && live[count - 1].head.idx >= from_idx)
        count--;
    walk->live.len = count * sizeof *live;
}

static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    struct walk *walk = ctx;
    (void)what;
    if (kind == WAL_ROT)
        BUF_PUSH(uint64_t, &walk->corrupt, offset);
}

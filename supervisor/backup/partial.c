/* Every event states how many events its transaction has over all keys. Two passes over the logs
 * compare that number with what is there:
 *
 * 1. The first pass reads the ends of the logs. A transaction is a *suspect* if it has a part
 *    beyond the position that all logs share, or an abort there. So is one within a single key
 *    that the caller knows to be broken.
 * 2. The second pass reads all logs, and counts each suspect's events: those that are stored, and
 *    those that are only in an open prepare. A suspect with all its events stored is dropped.
 * 3. A suspect is reported if it has a stored event, and both counts together fall short.
 *
 * Memory grows only with what the logs don't share. */
#include "supervisor/backup/partial.h"

#include <inttypes.h>
#include <stdlib.h>

#include "bucketd/core/log/entries.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/readonly/disk_read.h"
#include "common/hash_index.h"
#include "common/stream_name.h"
#include "supervisor/files/escaped.h"

struct suspect {
    struct hash_entry in_index; /* The index returns this first member for the struct. */
    struct uuid id, commit_event;
    uint64_t position; /* the position of its first restored event */
    uint32_t events_in_all, stored;
    uint32_t prepared; /* the events that are only in open prepares */
    uint32_t last_prepare_bucket, in_last_prepare;
    struct buf first_ids; /* struct uuid: the first event of each part */
    struct buf lines;     /* a line for each stored event */
};

struct search {
    struct hash_index suspects;
    uint64_t shared;
    uint32_t bucket; /* the bucket whose log is being read */
    void (*on_entry)(struct search *search, const struct wal_entry *entry);
};

static bool read_log_end(struct search *search, const struct partial_log *log);
static bool read_log(struct search *search, const struct partial_log *log);
static uint64_t read_segment(struct search *search, struct disk *disk,
                             const struct partial_log *log, uint64_t segment);
static void note_suspect(struct search *search, const struct wal_entry *entry);
static void add_suspect(struct search *search, const struct uuid *id, uint32_t events_in_all);
static void count_entry(struct search *search, const struct wal_entry *entry);
static void count_prepare(struct search *search, const struct prepare *prepare);
static void count_part(struct search *search, struct span records, const struct event_view *first);
static void take_prepared(struct suspect *suspect, uint32_t bucket, uint32_t count);
static struct suspect *find_suspect(const struct search *search, const struct uuid *id);
static void free_suspect(struct suspect *suspect);
static uint64_t print_all(const struct search *search, struct buf *out);
static void print_one(const struct suspect *suspect, struct buf *out);
static void print_event(const struct event_view *event, struct buf *out);
static int compare_positions(const void *a, const void *b);

static uint64_t key_of(const struct uuid *id)
{
    return load_u64(id->bytes) ^ load_u64(id->bytes + sizeof(uint64_t));
}

bool partial_list(struct span logs, uint64_t shared, struct span broken, struct buf *warnings,
                  uint64_t *ret_count)
{
    const struct partial_log *list = (const void *)logs.ptr;
    const size_t count = logs.len / sizeof *list;
    struct search search = {.shared = shared, .on_entry = note_suspect};
    const struct partial_broken *known = (const void *)broken.ptr;
    for (size_t i = 0; i < broken.len / sizeof *known; i++)
        add_suspect(&search, &known[i].id, known[i].count);
    bool is_read = true;
    for (size_t i = 0; is_read && i < count; i++)
        is_read = read_log_end(&search, &list[i]);
    search.on_entry = count_entry;
    for (size_t i = 0; is_read && i < count && search.suspects.count > 0; i++)
        is_read = read_log(&search, &list[i]);
    if (is_read)
        *ret_count = print_all(&search, warnings);
    for (struct hash_entry *entry = hash_index_each(&search.suspects, NULL); entry != NULL;) {
        struct hash_entry *next = hash_index_each(&search.suspects, entry);
        free_suspect((struct suspect *)entry);
        entry = next;
    }
    hash_index_release(&search.suspects);
    return is_read;
}

/* The restore's own segments all begin at the log's last position, and any may have an abort. */
static bool read_log_end(struct search *search, const struct partial_log *log)
{
    struct disk *disk = disk_read_open(log->dir.text);
    uint64_t before = UINT64_MAX;
    for (uint64_t left = log->segments; left > 0 && before >= search->shared; left--)
        before = read_segment(search, disk, log, left - 1);
    return disk_read_finish(disk);
}

static bool read_log(struct search *search, const struct partial_log *log)
{
    struct disk *disk = disk_read_open(log->dir.text);
    search->bucket = log->wal.bucket;
    for (uint64_t segment = 0; segment < log->segments; segment++)
        (void)read_segment(search, disk, log, segment);
    return disk_read_finish(disk);
}

/* Reads up to the segment's end, or its first corruption. Returns the last position before the
 * segment, or UINT64_MAX if that is unknown. */
static uint64_t read_segment(struct search *search, struct disk *disk,
                             const struct partial_log *log, uint64_t segment)
{
    struct entries entries;
    if (entries_open(&entries, disk, &log->wal, segment) != ERR_OK)
        return UINT64_MAX;
    const uint64_t before = entries.begin.state.stamps.reached;
    const uint64_t last_idx = entries.front.sealed ? entries.front.footer.last_idx : UINT64_MAX;
    struct entry_head head;
    struct span bytes;
    while (entries.idx < last_idx && entries_next(&entries, last_idx, &head, &bytes) == ERR_OK) {
        const struct wal_entry entry = {
            .head = &head, .bytes = span_of(bytes.ptr + sizeof head, bytes.len - sizeof head)};
        search->on_entry(search, &entry);
    }
    entries_close(&entries);
    return before;
}

/* Returns false unless the entry has events. */
static bool read_part(const struct wal_entry *entry, struct event_read *ret_first)
{
    return entry->head->kind == ENTRY_TX && event_read(entry->bytes, ret_first);
}

/* Step 1. A transaction below the shared position lacks events only if the restore had to abort one
 * of its prepares, because compaction had emptied it (unsettled.h). */
static void note_suspect(struct search *search, const struct wal_entry *entry)
{
    struct event_read first;
    struct settled settled;
    if (read_part(entry, &first) && first.view.events_in_all != 0 &&
        first.view.position > search->shared)
        add_suspect(search, &first.view.transaction_id, 0);
    if (entry->head->kind == ENTRY_SETTLED && settled_read(entry->bytes, &settled) &&
        !settled.committed)
        add_suspect(search, &settled.transaction_id, 0);
}

/* `events_in_all` is 0 if the transaction's events tell it. */
static void add_suspect(struct search *search, const struct uuid *id, uint32_t events_in_all)
{
    if (find_suspect(search, id) != NULL)
        return;
    struct suspect *suspect = calloc(1, sizeof *suspect);
    ASSERT(suspect != NULL);
    *suspect = (struct suspect){.id = *id, .position = UINT64_MAX, .events_in_all = events_in_all};
    hash_index_add(&search->suspects, &suspect->in_index, key_of(id));
}

static void count_entry(struct search *search, const struct wal_entry *entry)
{
    struct event_read first;
    struct prepare prepare;
    struct settled settled;
    if (read_part(entry, &first)) {
        count_part(search, entry->bytes, &first.view);
    } else if (entry->head->kind == ENTRY_PREPARE && prepare_read(entry->bytes, &prepare, NULL)) {
        count_prepare(search, &prepare);
    } else if (entry->head->kind == ENTRY_SETTLED && settled_read(entry->bytes, &settled)) {
        struct suspect *suspect = find_suspect(search, &settled.transaction_id);
        if (suspect != NULL)
            take_prepared(suspect, search->bucket, UINT32_MAX);
    }
}

static void count_prepare(struct search *search, const struct prepare *prepare)
{
    struct suspect *suspect = find_suspect(search, &prepare->transaction_id);
    if (suspect == NULL)
        return;
    suspect->commit_event = prepare->commit_event;
    suspect->last_prepare_bucket = search->bucket;
    suspect->in_last_prepare = 0;
    struct span keys = prepare->keys;
    for (struct rec_prepared_key key; rec_next_prepared_key(&keys, &key) == ERR_OK;)
        suspect->in_last_prepare += (uint32_t)key.count;
    suspect->prepared += suspect->in_last_prepare;
}

/* Counts a stored part. The commit record's events were in no prepare. */
static void count_part(struct search *search, struct span records, const struct event_view *first)
{
    struct suspect *suspect = find_suspect(search, &first->transaction_id);
    if (suspect == NULL)
        return;
    if (first->events_in_all != 0)
        suspect->events_in_all = first->events_in_all;
    suspect->stored += first->count;
    if (suspect->stored >= suspect->events_in_all) {
        hash_index_remove(&search->suspects, &suspect->in_index);
        free_suspect(suspect);
        return;
    }
    if (!uuid_equal(&first->event_id, &suspect->commit_event))
        take_prepared(suspect, search->bucket, first->count);
    suspect->position = min_u64(suspect->position, first->position);
    buf_append(&suspect->first_ids, &first->event_id, sizeof first->event_id);
    struct event_read event;
    for (size_t at = 0;
         at < records.len && event_read(span_of(records.ptr + at, records.len - at), &event);
         at += event.len)
        print_event(&event.view, &suspect->lines);
}

/* Takes up to `count` events off the open prepare in this bucket: they are stored now, or never
 * will be. */
static void take_prepared(struct suspect *suspect, uint32_t bucket, uint32_t count)
{
    if (suspect->last_prepare_bucket != bucket)
        return;
    const uint32_t taken = (uint32_t)min_u64(count, suspect->in_last_prepare);
    suspect->in_last_prepare -= taken;
    suspect->prepared -= taken;
}

static struct suspect *find_suspect(const struct search *search, const struct uuid *id)
{
    struct hash_entry *entry = hash_index_first(&search->suspects, key_of(id));
    while (entry != NULL && !uuid_equal(&((struct suspect *)entry)->id, id))
        entry = hash_index_next(entry);
    return (struct suspect *)entry;
}

static void free_suspect(struct suspect *suspect)
{
    buf_release(&suspect->first_ids);
    buf_release(&suspect->lines);
    free(suspect);
}

/* --- The warning --- */

static uint64_t print_all(const struct search *search, struct buf *out)
{
    struct buf found = {0};
    for (struct hash_entry *entry = NULL;
         (entry = hash_index_each(&search->suspects, entry)) != NULL;) {
        const struct suspect *suspect = (const struct suspect *)entry;
        if (suspect->stored > 0 && suspect->stored + suspect->prepared < suspect->events_in_all)
            BUF_PUSH(const struct suspect *, &found, suspect);
    }
    const struct suspect **list = BUF_ITEMS(const struct suspect *, &found);
    const size_t count = BUF_COUNT(const struct suspect *, &found);
    if (count > 0) {
        qsort((void *)list, count, sizeof *list, compare_positions);
        buf_printf(out, "sierradb: warning: these transactions are restored only in part:\n");
        for (size_t i = 0; i < count; i++)
            print_one(list[i], out);
        buf_printf(out, "Don't let clients retry them: a retry may store these events twice, or be "
                        "taken for a repeat. Append the missing events of each, or events that "
                        "undo it.\n");
    }
    buf_release(&found);
    return count;
}

/* The node completes the open prepares only if the commit record is restored. Otherwise it aborts
 * them. */
static void print_one(const struct suspect *suspect, struct buf *out)
{
    char id[UUID_TEXT_LEN];
    bool is_committed = false;
    for (size_t i = 0; i < BUF_COUNT(struct uuid, &suspect->first_ids); i++)
        is_committed |=
            uuid_equal(&BUF_ITEMS(struct uuid, &suspect->first_ids)[i], &suspect->commit_event);
    uuid_format(&suspect->id, id);
    buf_printf(
        out, "  transaction %.*s at position %" PRIu64 " has %" PRIu32 " of its %" PRIu32 " events",
        UUID_TEXT_LEN, id, suspect->position, suspect->stored, suspect->events_in_all);
    if (is_committed && suspect->prepared > 0)
        buf_printf(out, ", and gets %" PRIu32 " more when the node starts", suspect->prepared);
    buf_printf(out, ":\n");
    buf_append_span(out, buf_span(&suspect->lines));
}

static void print_event(const struct event_view *event, struct buf *out)
{
    struct buf stream = {0};
    stream_name_print(&stream, &event->partition_key, event->stream);
    buf_printf(out, "    stream ");
    escaped_print(out, buf_span(&stream));
    buf_printf(out, ": version %" PRIu64 ", type ", event->version);
    escaped_print(out, event->name);
    buf_printf(out, "\n");
    buf_release(&stream);
}

static int compare_positions(const void *a, const void *b)
{
    const uint64_t first = (*(const struct suspect *const *)a)->position;
    const uint64_t second = (*(const struct suspect *const *)b)->position;
    return (first > second) - (first < second);
}

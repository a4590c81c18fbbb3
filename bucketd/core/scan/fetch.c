/* Decodes the event at an address for a reader, and plans which other bytes are read with it.
 *
 * 1. If the pager's cursor has the record and has verified it before, it is decoded at once.
 * 2. Otherwise the record's beginning is read for its length, then all of it, and its checksum is
 *    verified. The bytes come from the log's tail in memory, or from the pager.
 * 3. If the pager must read, plan_read widens the read to the next wanted events that lie close by.
 *
 * Guarantees: no event is returned whose checksum wasn't verified. A record that can't be read is
 * reported through on_damage, so that it gets repaired. No read goes beyond the durable end of a
 * segment. */
#include "bucketd/core/scan/fetch.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/segment.h"

/* Only the record itself has its length, so the first read guesses it from recent events. */
#define GUESS_BYTES_MIN 256u
#define GUESS_BYTES_MAX (16u << 10)
#define GUESS_DECAY     256u
/* A read of at least this size takes whole blocks, which the pager caches. */
#define SEQUENTIAL_BYTES_MIN (32u << 10)
/* fetch_ahead requests at most this many events for one round trip. */
#define AHEAD_MAX 64u

_Static_assert(SOURCE_BATCH_MAX <= CURSOR_EXPECTED_MAX, "a whole batch is expected");

struct plan {
    struct page_planner planner; /* plan_read casts this first member to the struct. */
    struct scans *scans;
    const struct source *source; /* NULL: the next events are those that follow in the log. */
    uint64_t count;              /* 0: nothing else is read. */
    struct event_address place;
    bool is_sequential; /* plan_read has chosen whole blocks. */
    char path[48];
};

static enum err read_unchecked(struct scans *scans, struct fetcher *fetcher,
                               struct event_address place, struct event_view *ret_event);
static enum err get_bytes(struct fetcher *fetcher, struct plan *plan, size_t len,
                          const uint8_t **ret_bytes);
static bool plan_read(struct page_planner *planner, struct page_request *request);

void fetcher_clear(struct fetcher *fetcher, size_t keep)
{
    cursor_clear(&fetcher->cursor, keep);
    buf_clear(&fetcher->scratch, keep);
}

void fetcher_release(struct fetcher *fetcher)
{
    cursor_release(&fetcher->cursor);
    buf_release(&fetcher->scratch);
    run_search_release(&fetcher->records);
}

/* Step 1, the usual case. Returns false if the bytes don't hold the whole record. */
static inline __attribute__((always_inline)) bool
decode_checked(struct fetcher *fetcher, struct span bytes, struct event_view *ret_event)
{
    struct event_read event;
    if (bytes.len == 0 || !event_read(bytes, &event) ||
        event_complete(&event, &fetcher->scratch) != ERR_OK)
        return false;
    fetcher->record_len = event.len;
    *ret_event = event.view;
    return true;
}

enum err fetch_event(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     struct event_view *ret_event)
{
    const struct span checked =
        cursor_move(scans->pager, &fetcher->cursor, place.segment, place.position);
    enum err err = decode_checked(fetcher, checked, ret_event)
                       ? ERR_OK
                       : read_unchecked(scans, fetcher, place, ret_event);
    if (err == ERR_OK && erasures_count(&scans->deletions->waiting) > 0)
        deletions_hide(scans->deletions, ret_event);
    if (err == ERR_NOTFOUND) /* An index names a file that is missing. */
        err = ERR_CORRUPT;
    if (err == ERR_CORRUPT || err == ERR_IO)
        scans->on_damage(scans->ctx, place.segment);
    return err;
}

enum err fetch_alone(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     uint64_t count, struct event_view *ret_event)
{
    cursor_restart(&fetcher->cursor);
    fetcher->source = NULL;
    fetcher->count = count;
    return fetch_event(scans, fetcher, place, ret_event);
}

enum err fetch_window(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                      uint32_t bytes)
{
    struct plan plan = {.planner.plan = plan_read, .scans = scans, .place = place};
    const uint8_t *window;
    (void)cursor_move(scans->pager, &fetcher->cursor, place.segment, place.position);
    if (place.position + (uint64_t)bytes > wal_durable_end(scans->wal, place.segment))
        return ERR_OK;
    return get_bytes(fetcher, &plan, bytes, &window);
}

enum err fetch_copy(struct scans *scans, struct fetcher *fetcher, struct span record,
                    struct event_view *ret_event)
{
    if (!decode_checked(fetcher, record, ret_event))
        return ERR_CORRUPT;
    if (erasures_count(&scans->deletions->waiting) > 0)
        deletions_hide(scans->deletions, ret_event);
    return ERR_OK;
}

void fetch_expect(struct scans *scans, struct fetcher *fetcher)
{
    const struct source_cursor *cursor = &fetcher->source->cursor;
    if (cursor->copies == NULL)
        cursor_expect(scans->pager, &fetcher->cursor, source_place(scans, fetcher->source).segment,
                      cursor->positions, cursor->count);
}

void fetch_ahead(struct scans *scans, struct fetcher *fetcher)
{
    struct source ahead = *fetcher->source;
    struct plan plan = {.planner.plan = plan_read,
                        .scans = scans,
                        .source = &ahead,
                        .is_sequential = fetcher->cursor.sequential};
    for (uint64_t done = 1; done < min_u64(fetcher->count, AHEAD_MAX); done++) {
        const uint64_t left = fetcher->count - done;
        source_next(&ahead);
        if (plan.is_sequential || pager_is_full(scans->pager) || source_is_over(&ahead) ||
            (source_must_seek(&ahead) && ahead.ops->seek(scans, fetcher, &ahead, left) != ERR_OK))
            return;
        if (ahead.cursor.copies != NULL)
            continue;
        plan.place = source_place(scans, &ahead);
        plan.count = fetcher->reads_alone ? 0 : left;
        cursor_prefetch(scans->pager, plan.place.segment, plan.place.position, WAL_RECORD_BEGIN,
                        &plan.planner);
    }
}

void fetch_alone_ahead(struct scans *scans, struct event_address place, uint64_t count)
{
    struct plan plan = {.planner.plan = plan_read, .scans = scans, .count = count, .place = place};
    cursor_prefetch(scans->pager, place.segment, place.position, WAL_RECORD_BEGIN, &plan.planner);
}

enum err fetch_read(struct disk *disk, uint64_t segment, uint64_t offset, size_t len,
                    struct buf *bytes)
{
    char path[48];
    struct file *file;
    size_t got = 0;
    bytes->len = 0;
    wal_data_path(segment, false, path);
    enum err err = disk->ops->open(disk, path, OPEN_READ, &file);
    if (err != ERR_OK)
        return err;
    buf_reserve(bytes, len);
    err = disk->ops->pread(disk, file, offset, bytes->ptr, len, &got);
    if (err == ERR_OK)
        bytes->len = got;
    disk->ops->close(disk, file);
    return err;
}

/* Step 2. */
static enum err read_unchecked(struct scans *scans, struct fetcher *fetcher,
                               struct event_address place, struct event_view *ret_event)
{
    struct plan plan = {.planner.plan = plan_read,
                        .scans = scans,
                        .source = fetcher->source,
                        .count = fetcher->reads_alone ? 0 : fetcher->count,
                        .place = place};
    const uint8_t *bytes;
    enum err err = get_bytes(fetcher, &plan, WAL_RECORD_BEGIN, &bytes);
    if (err != ERR_OK)
        return err;
    const uint64_t len = wal_record_len(span_of(bytes, WAL_RECORD_BEGIN));
    if (len == 0 || len > EVENT_BYTES_MAX + 1024)
        return ERR_CORRUPT;
    scans->event_bytes = (uint32_t)max_u64(min_u64(len, GUESS_BYTES_MAX),
                                           scans->event_bytes - scans->event_bytes / GUESS_DECAY);
    err = get_bytes(fetcher, &plan, len, &bytes);
    if (err != ERR_OK)
        return err;
    struct format_salt salt = scans->salt;
    salt.segment = place.segment;
    err =
        wal_decode_event(&salt, place.position, span_of(bytes, len), &fetcher->scratch, ret_event);
    if (err == ERR_OK)
        cursor_set_checked(scans->pager, &fetcher->cursor, len);
    fetcher->record_len = (uint32_t)len;
    return err;
}

/* Gets the first `len` bytes of the event's record. */
static enum err get_bytes(struct fetcher *fetcher, struct plan *plan, size_t len,
                          const uint8_t **ret_bytes)
{
    struct scans *scans = plan->scans;
    *ret_bytes = wal_tail_bytes(scans->wal, plan->place.segment, plan->place.position, len).ptr;
    if (*ret_bytes != NULL)
        return ERR_OK;
    return cursor_get(scans->pager, &fetcher->cursor, len, &plan->planner, ret_bytes);
}

/* Step 3. Returns false if the needed bytes lie beyond the segment's durable end. */
static bool plan_read(struct page_planner *planner, struct page_request *request)
{
    struct plan *plan = (struct plan *)planner;
    struct scans *scans = plan->scans;
    const uint32_t guess =
        (uint32_t)max_u64(GUESS_BYTES_MIN, scans->event_bytes + scans->event_bytes / 8);
    const uint64_t first = plan->place.position;
    uint64_t last = first;
    if (plan->count > 0 && plan->source != NULL)
        last = plan->source->ops->last_neighbour(scans, plan->source, plan->count, guess);
    else if (plan->count > 0)
        last += min_u64((plan->count - 1) * guess, FETCH_TOGETHER_BYTES_MAX);
    wal_data_path(plan->place.segment, false, plan->path);
    request->path = plan->path;
    request->from = min_u64(first, last);
    request->to = max_u64(first + max_u64(request->len, guess), last + guess);
    request->sequential = plan->is_sequential = request->to - request->from >= SEQUENTIAL_BYTES_MIN;
    if (request->sequential) {
        request->from -= request->from % CACHE_BLOCK_BYTES;
        request->to = align_up(request->to, CACHE_BLOCK_BYTES);
    }
    /* Bytes beyond the durable end may be written while they are read. */
    request->to = min_u64(request->to, wal_durable_end(scans->wal, plan->place.segment));
    return request->offset + request->len <= request->to;
}

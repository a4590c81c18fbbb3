/* One event's bytes, wherever they are. */
#include "bucketd/core/scan/fetch.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/segment.h"

/* The first bytes of an event that are asked of the memory ahead. */
#define PREFETCH_BYTES 320u
/* An event tells its length itself, so the first read of it guesses. */
#define GUESS_BYTES_MIN 256u
#define GUESS_BYTES_MAX (16u << 10)
#define GUESS_DECAY     256u
/* Events are neighbours if they lie within a page on average, or within so many times their size:
 * then the bytes between them are likely to be read soon, as the events of other partitions. */
#define DENSE_GAP_BYTES  4096u
#define DENSE_GAP_EVENTS 16u
/* A run of neighbours is read as whole blocks from this size on. */
#define SEQUENTIAL_BYTES_MIN (32u << 10)
/* Events that are read in one round trip, at most. */
#define AHEAD_MAX 64u

static struct cached_place find_place(struct scans *scans, uint64_t segment, uint64_t offset);
static void take_place(struct scans *scans, struct fetcher *fetcher, uint64_t segment,
                       uint64_t offset);
static void forget_places(struct fetcher *fetcher);
static bool read_checked(struct fetcher *fetcher, uint64_t segment, uint64_t offset,
                         struct event_view *ret_event);
static enum err read_unchecked(struct scans *scans, struct fetcher *fetcher,
                               struct event_address place, struct event_view *ret_event);
static enum err get_bytes(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                          size_t len, const uint8_t **ret_bytes);
static bool get_from_place(const struct fetcher *fetcher, uint64_t segment, uint64_t offset,
                           size_t len, const uint8_t **ret_bytes);
static bool get_from_window(const struct fetcher *fetcher, struct event_address place, size_t len,
                            const uint8_t **ret_bytes);
static bool get_cached(struct scans *scans, uint64_t segment, uint64_t offset, size_t len,
                       struct buf *assembled, const uint8_t **ret_bytes);
static enum err read_window(struct scans *scans, struct fetcher *fetcher,
                            struct event_address place, size_t len);
static bool plan_read(struct scans *scans, const struct source *source, uint64_t count,
                      struct event_address place, struct page_request *request);

void fetcher_clear(struct fetcher *fetcher, size_t keep)
{
    buf_clear(&fetcher->bytes, keep);
    buf_clear(&fetcher->assembled, keep);
    buf_clear(&fetcher->scratch, keep);
}

void fetcher_release(struct fetcher *fetcher)
{
    buf_release(&fetcher->bytes);
    buf_release(&fetcher->assembled);
    buf_release(&fetcher->scratch);
}

enum err fetch_event(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     struct event_view *ret_event)
{
    take_place(scans, fetcher, place.segment, place.position);
    enum err err = read_checked(fetcher, place.segment, place.position, ret_event)
                       ? ERR_OK
                       : read_unchecked(scans, fetcher, place, ret_event);
    if (err == ERR_OK && erasures_count(&scans->deletions->waiting) > 0)
        deletions_hide(scans->deletions, ret_event);
    if (err == ERR_NOTFOUND) /* an index names a file that is missing */
        err = ERR_CORRUPT;
    if (err == ERR_CORRUPT || err == ERR_IO)
        scans->on_damage(scans->ctx, place.segment);
    return err;
}

enum err fetch_alone(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                     uint64_t count, struct event_view *ret_event)
{
    fetcher_restart(fetcher);
    fetcher->source = NULL;
    fetcher->count = count;
    return fetch_event(scans, fetcher, place, ret_event);
}

void fetch_expect(struct scans *scans, struct fetcher *fetcher)
{
    const struct source_cursor *cursor = &fetcher->source->cursor;
    const uint64_t segment = source_place(scans, fetcher->source).segment;
    fetcher->expected_count = cursor->count;
    fetcher->expected_at = 0;
    fetcher->cache_changes = cache_changes(scans->cache);
    for (unsigned i = 0; i < cursor->count; i++) {
        struct cached_place *place = &fetcher->expected[i];
        *place = find_place(scans, segment, cursor->positions[i]);
        size_t at = place->offset - place->block_offset;
        size_t to = min_u64(at + PREFETCH_BYTES, place->block.len);
        for (; at < to; at += CACHE_LINE_BYTES)
            __builtin_prefetch(place->block.ptr + at);
    }
}

void fetch_ahead(struct scans *scans, const struct fetcher *fetcher)
{
    if (fetcher->source->kind == SOURCE_ORDER) /* its next events are neighbours */
        return;
    struct source ahead = *fetcher->source;
    char path[48];
    struct page_request request = {.path = path, .sequential = fetcher->sequential};
    for (uint64_t done = 1; done < min_u64(fetcher->count, AHEAD_MAX); done++) {
        const uint64_t left = fetcher->count - done;
        source_next(&ahead);
        if (request.sequential || pager_is_full(scans->pager) || source_is_over(&ahead) ||
            (source_must_seek(&ahead) && source_seek(scans, &ahead, left) != ERR_OK))
            return;
        const struct event_address place = source_place(scans, &ahead);
        request.len = WAL_RECORD_BEGIN;
        if (find_place(scans, place.segment, place.position).block.ptr == NULL &&
            plan_read(scans, &ahead, fetcher->no_runs ? 0 : left, place, &request)) {
            wal_data_path(place.segment, false, path);
            pager_prefetch(scans->pager, &request);
        }
    }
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

/* --- from memory --- */

static struct cached_place find_place(struct scans *scans, uint64_t segment, uint64_t offset)
{
    uint32_t at = (uint32_t)(offset % CACHE_BLOCK_BYTES);
    return (struct cached_place){
        .segment = segment,
        .offset = offset,
        .block_offset = offset - at,
        .block = cache_look(scans->cache, segment, offset / CACHE_BLOCK_BYTES, at + 1)};
}

/* The block of the event that is wanted now. */
static void take_place(struct scans *scans, struct fetcher *fetcher, uint64_t segment,
                       uint64_t offset)
{
    if (fetcher->cache_changes != cache_changes(scans->cache)) {
        fetcher->cache_changes = cache_changes(scans->cache);
        forget_places(fetcher);
    }
    const struct cached_place *expected = &fetcher->expected[fetcher->expected_at];
    if (fetcher->expected_at < fetcher->expected_count && expected->segment == segment &&
        expected->offset == offset) {
        fetcher->place = *expected;
        fetcher->expected_at++;
    } else {
        fetcher->place = find_place(scans, segment, offset);
    }
}

static void forget_places(struct fetcher *fetcher)
{
    fetcher->expected_at = fetcher->expected_count = 0;
    fetcher->place.block.len = 0;
}

/* The usual case: an event that is whole in a cached block, and was checked before. */
static inline __attribute__((always_inline)) bool read_checked(struct fetcher *fetcher,
                                                               uint64_t segment, uint64_t offset,
                                                               struct event_view *ret_event)
{
    const struct cached_place *place = &fetcher->place;
    const uint8_t *bytes;
    struct event_read event;
    if (!get_from_place(fetcher, segment, offset, WAL_RECORD_BEGIN, &bytes) ||
        !cache_is_checked(place->block.ptr, (uint32_t)(offset - place->block_offset)))
        return false;
    size_t left = (size_t)(place->block.ptr + place->block.len - bytes);
    if (!event_read(span_of(bytes, left), &event) ||
        event_complete(&event, &fetcher->scratch) != ERR_OK)
        return false;
    *ret_event = event.view;
    return true;
}

static enum err read_unchecked(struct scans *scans, struct fetcher *fetcher,
                               struct event_address place, struct event_view *ret_event)
{
    const uint8_t *bytes;
    enum err err = get_bytes(scans, fetcher, place, WAL_RECORD_BEGIN, &bytes);
    if (err != ERR_OK)
        return err;
    const uint64_t len = wal_record_len(span_of(bytes, WAL_RECORD_BEGIN));
    if (len == 0 || len > EVENT_BYTES_MAX + 1024)
        return ERR_CORRUPT;
    scans->event_bytes = (uint32_t)max_u64(min_u64(len, GUESS_BYTES_MAX),
                                           scans->event_bytes - scans->event_bytes / GUESS_DECAY);
    err = get_bytes(scans, fetcher, place, len, &bytes);
    if (err != ERR_OK)
        return err;
    struct format_salt salt = scans->salt;
    salt.segment = place.segment;
    err =
        wal_decode_event(&salt, place.position, span_of(bytes, len), &fetcher->scratch, ret_event);
    if (err == ERR_OK && get_from_place(fetcher, place.segment, place.position, len, &bytes))
        cache_set_checked(scans->cache, place.segment, place.position);
    return err;
}

/* The first `len` bytes of the event. */
static enum err get_bytes(struct scans *scans, struct fetcher *fetcher, struct event_address place,
                          size_t len, const uint8_t **ret_bytes)
{
    if (get_from_place(fetcher, place.segment, place.position, len, ret_bytes) ||
        get_from_window(fetcher, place, len, ret_bytes))
        return ERR_OK;
    *ret_bytes = wal_tail_bytes(scans->wal, place.segment, place.position, len).ptr;
    if (*ret_bytes != NULL ||
        get_cached(scans, place.segment, place.position, len, &fetcher->assembled, ret_bytes))
        return ERR_OK;
    const enum err err = read_window(scans, fetcher, place, len);
    if (err != ERR_OK)
        return err;
    /* Otherwise the file is too short for what an index or a head says. */
    return get_from_window(fetcher, place, len, ret_bytes) ? ERR_OK : ERR_CORRUPT;
}

static bool get_from_place(const struct fetcher *fetcher, uint64_t segment, uint64_t offset,
                           size_t len, const uint8_t **ret_bytes)
{
    const struct cached_place *place = &fetcher->place;
    if (place->segment != segment || offset < place->block_offset ||
        offset + len > place->block_offset + place->block.len)
        return false;
    *ret_bytes = place->block.ptr + (offset - place->block_offset);
    return true;
}

static bool get_from_window(const struct fetcher *fetcher, struct event_address place, size_t len,
                            const uint8_t **ret_bytes)
{
    const struct page_view *window = &fetcher->window;
    if (fetcher->segment != place.segment || place.position < window->offset ||
        place.position + len > window->offset + window->bytes.len)
        return false;
    *ret_bytes = window->bytes.ptr + (place.position - window->offset);
    return true;
}

static bool get_cached(struct scans *scans, uint64_t segment, uint64_t offset, size_t len,
                       struct buf *assembled, const uint8_t **ret_bytes)
{
    uint64_t block = offset / CACHE_BLOCK_BYTES;
    uint32_t at = (uint32_t)(offset % CACHE_BLOCK_BYTES);
    if (at + len <= CACHE_BLOCK_BYTES) {
        struct span known = cache_get(scans->cache, segment, block, at + (uint32_t)len);
        *ret_bytes = known.ptr == NULL ? NULL : known.ptr + at;
        return known.ptr != NULL;
    }
    assembled->len = 0;
    for (size_t left = len; left > 0; block++, at = 0) {
        uint32_t piece = (uint32_t)min_u64(left, CACHE_BLOCK_BYTES - at);
        struct span known = cache_get(scans->cache, segment, block, at + piece);
        if (known.ptr == NULL)
            return false;
        buf_append(assembled, known.ptr + at, piece);
        left -= piece;
    }
    *ret_bytes = assembled->ptr;
    return true;
}

/* --- from files --- */

static enum err read_window(struct scans *scans, struct fetcher *fetcher,
                            struct event_address place, size_t len)
{
    char path[48];
    struct page_request request = {.path = path, .len = len};
    struct page_view *window = &fetcher->window;
    if (!plan_read(scans, fetcher->source, fetcher->no_runs ? 0 : fetcher->count, place, &request))
        return ERR_CORRUPT;
    wal_data_path(place.segment, false, path);
    fetcher->segment = place.segment;
    fetcher->sequential = request.sequential;
    window->bytes.len = 0;
    scans->data_reads++;
    const enum err err = pager_read(scans->pager, &request, &fetcher->bytes, window);
    if (err != ERR_OK || !request.sequential || window->offset % CACHE_BLOCK_BYTES != 0)
        return err;
    forget_places(fetcher);
    for (size_t at = 0; at < window->bytes.len; at += CACHE_BLOCK_BYTES)
        cache_put(scans->cache, place.segment, (window->offset + at) / CACHE_BLOCK_BYTES,
                  window->bytes.ptr + at,
                  (uint32_t)min_u64(window->bytes.len - at, CACHE_BLOCK_BYTES));
    return ERR_OK;
}

/* Completes a request for request->len bytes of the event. count 0: nothing is read with it. False:
 * they aren't in the file. */
static bool plan_read(struct scans *scans, const struct source *source, uint64_t count,
                      struct event_address place, struct page_request *request)
{
    const uint32_t guess =
        (uint32_t)max_u64(GUESS_BYTES_MIN, scans->event_bytes + scans->event_bytes / 8);
    uint64_t last;
    if (count == 0) {
        last = place.position;
    } else if (source == NULL) {
        last = place.position + min_u64((count - 1) * guess, FETCH_RUN_BYTES_MAX);
    } else if (source->kind == SOURCE_ORDER) {
        const uint64_t run = min_u64(min_u64(count, UINT32_MAX) * guess, FETCH_RUN_BYTES_MAX);
        last =
            source->reverse ? place.position - min_u64(place.position, run) : place.position + run;
    } else {
        /* Who reads a part of a partition is likely to come back for the next one. */
        last =
            source_dense_end(scans, source, source->kind == SOURCE_PARTITION ? UINT64_MAX : count,
                             (uint32_t)max_u64(DENSE_GAP_BYTES, (uint64_t)DENSE_GAP_EVENTS * guess),
                             FETCH_RUN_BYTES_MAX);
    }
    request->offset = place.position;
    request->from = min_u64(place.position, last);
    request->to = max_u64(place.position + max_u64(request->len, guess), last + guess);
    request->sequential = request->to - request->from >= SEQUENTIAL_BYTES_MIN;
    if (request->sequential) {
        request->from -= request->from % CACHE_BLOCK_BYTES;
        request->to = align_up(request->to, CACHE_BLOCK_BYTES);
    }
    /* Never what may still be written while it is read. */
    request->to = min_u64(request->to, wal_durable_end(scans->wal, place.segment));
    return request->offset + request->len <= request->to;
}

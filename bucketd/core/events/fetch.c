/* One event's bytes, wherever they are. */
#include "bucketd/core/events/fetch.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/segment.h"
#include "common/assert.h"

/* Reads that run at a time, unless one alone is larger; and answers that wait to leave, beyond
 * which no read is started. */
#define READING_BYTES_MAX (16ull << 20)
#define ANSWERS_BYTES_MAX (8ull << 20)

/* The first bytes of an event that are asked of the memory ahead. */
#define PREFETCH_BYTES   320u

static struct cached_place find_place(struct fetch *fetch, uint64_t segment, uint64_t offset);
static void take_place(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                       uint64_t offset);
static void forget_places(struct fetcher *fetcher);
static enum err fetch_at(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                         uint32_t position, struct event_view *ret_event);
static enum err learn_len(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                          uint64_t offset);
static enum err get_bytes(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                          uint64_t offset, size_t len, struct buf *assembled,
                          const uint8_t **ret_bytes);
static bool read_checked(struct fetcher *fetcher, uint64_t segment, uint64_t offset,
                         struct event_view *ret_event);
static bool get_from_place(const struct fetcher *fetcher, uint64_t segment, uint64_t offset,
                           size_t len, const uint8_t **ret_bytes);
static bool get_cached(struct fetch *fetch, uint64_t segment, uint64_t offset, size_t len,
                       struct buf *assembled, const uint8_t **ret_bytes);
static bool range_holds(const struct range_read *range, uint64_t segment, uint64_t offset,
                        size_t len);
static enum err read_range(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                           uint64_t offset, size_t len);
static void enqueue(struct read_queue *queue, struct range_read *range);
static bool may_answer(struct fetch *fetch, const struct range_read *range);
static bool may_start(struct fetch *fetch, const struct range_read *range);
static void start_range(struct fetch *fetch, struct range_read *range);
static void range_work(struct job *job, struct disk *disk);
static void range_done(struct job *job);
static void keep_blocks(struct fetch *fetch, const struct range_read *range);

void fetcher_release(struct fetcher *fetcher)
{
    ASSERT(!fetcher->range.running);
    buf_release(&fetcher->range.bytes);
    buf_release(&fetcher->assembled);
    buf_release(&fetcher->scratch);
}

void fetcher_forget(struct fetcher *fetcher)
{
    fetcher->len = 0;
    if (!fetcher->range.running)
        fetcher->range.len = fetcher->range.bytes.len = 0;
}

enum err fetch_event(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                     uint32_t position, struct event_view *ret_event)
{
    take_place(fetch, fetcher, segment, position);
    enum err err = fetch_at(fetch, fetcher, segment, position, ret_event);
    if (err == ERR_OK && erasures_count(&fetch->deletions->waiting) > 0)
        deletions_hide(fetch->deletions, ret_event);
    if (err == ERR_CORRUPT || err == ERR_IO)
        fetch->on_damage(fetch->ctx, segment);
    return err;
}

void fetch_expect(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                  const uint32_t *positions, unsigned count)
{
    ASSERT(count <= FETCH_TOGETHER_MAX);
    fetcher->expected_count = count;
    fetcher->expected_at = 0;
    fetcher->cache_changes = cache_changes(fetch->cache);
    for (unsigned i = 0; i < count; i++) {
        struct cached_place *place = &fetcher->expected[i];
        *place = find_place(fetch, segment, positions[i]);
        size_t at = place->offset - place->block_offset;
        size_t to = min_u64(at + PREFETCH_BYTES, place->block.len);
        for (; at < to; at += CACHE_LINE_BYTES)
            __builtin_prefetch(place->block.ptr + at);
    }
}

static struct cached_place find_place(struct fetch *fetch, uint64_t segment, uint64_t offset)
{
    uint32_t at = (uint32_t)(offset % CACHE_BLOCK_BYTES);
    return (struct cached_place){
        .segment = segment,
        .offset = offset,
        .block_offset = offset - at,
        .block = cache_look(fetch->cache, segment, offset / CACHE_BLOCK_BYTES, at + 1)};
}

/* The block of the event that is wanted now. */
static void take_place(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                       uint64_t offset)
{
    if (fetcher->cache_changes != cache_changes(fetch->cache)) {
        fetcher->cache_changes = cache_changes(fetch->cache);
        forget_places(fetcher);
    }
    const struct cached_place *expected = &fetcher->expected[fetcher->expected_at];
    if (fetcher->expected_at < fetcher->expected_count && expected->segment == segment &&
        expected->offset == offset) {
        fetcher->place = *expected;
        fetcher->expected_at++;
    } else {
        fetcher->place = find_place(fetch, segment, offset);
    }
}

static void forget_places(struct fetcher *fetcher)
{
    fetcher->expected_at = fetcher->expected_count = 0;
    fetcher->place.block.len = 0;
}

static enum err fetch_at(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                         uint32_t position, struct event_view *ret_event)
{
    const uint8_t *bytes;
    if (read_checked(fetcher, segment, position, ret_event))
        return ERR_OK;
    enum err err = learn_len(fetch, fetcher, segment, position);
    if (err == ERR_OK)
        err =
            get_bytes(fetch, fetcher, segment, position, fetcher->len, &fetcher->assembled, &bytes);
    if (err != ERR_OK)
        return err;
    struct format_salt salt = fetch->salt;
    salt.segment = segment;
    uint32_t len = fetcher->len;
    err = wal_decode_event(&salt, position, span_of(bytes, len), &fetcher->scratch, ret_event);
    if (err != ERR_OK)
        fetcher->len = 0; /* not to be believed the next time */
    else if (get_from_place(fetcher, segment, position, len, &bytes))
        cache_set_checked(fetch->cache, segment, position);
    return err;
}

/* The usual case: an event that is whole in a cached block, and was checked before. */
static bool read_checked(struct fetcher *fetcher, uint64_t segment, uint64_t offset,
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

static enum err learn_len(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                          uint64_t offset)
{
    if (fetcher->len > 0 && fetcher->segment == segment && fetcher->offset == offset)
        return ERR_OK;
    fetcher->len = 0;
    const uint8_t *bytes;
    enum err err =
        get_bytes(fetch, fetcher, segment, offset, WAL_RECORD_BEGIN, &fetcher->assembled, &bytes);
    if (err != ERR_OK)
        return err;
    uint64_t len = wal_record_len(span_of(bytes, WAL_RECORD_BEGIN));
    if (len == 0 || len > EVENT_BYTES_MAX + 1024)
        return ERR_CORRUPT;
    fetcher->segment = segment;
    fetcher->offset = offset;
    fetcher->len = (uint32_t)len;
    return ERR_OK;
}

static enum err get_bytes(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                          uint64_t offset, size_t len, struct buf *assembled,
                          const uint8_t **ret_bytes)
{
    if (get_from_place(fetcher, segment, offset, len, ret_bytes))
        return ERR_OK;
    struct span tail = wal_tail_bytes(fetch->wal, segment, offset, len);
    if (tail.ptr != NULL) {
        *ret_bytes = tail.ptr;
        return ERR_OK;
    }
    for (;;) {
        const struct range_read *range = &fetcher->range;
        if (range_holds(range, segment, offset, len)) {
            *ret_bytes = range->bytes.ptr + (offset - range->offset);
            return ERR_OK;
        }
        if (get_cached(fetch, segment, offset, len, assembled, ret_bytes))
            return ERR_OK;
        /* Just read, and these bytes weren't there: the file is too short for what an index or a
         * head says. */
        if (range->segment == segment && range->len > 0 && offset >= range->offset &&
            offset + len <= range->offset + range->len)
            return range->err == ERR_OK ? ERR_CORRUPT : range->err;
        enum err err = read_range(fetch, fetcher, segment, offset, len);
        if (err != ERR_OK)
            return err;
    }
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

static bool get_cached(struct fetch *fetch, uint64_t segment, uint64_t offset, size_t len,
                       struct buf *assembled, const uint8_t **ret_bytes)
{
    uint64_t block = offset / CACHE_BLOCK_BYTES;
    uint32_t at = (uint32_t)(offset % CACHE_BLOCK_BYTES);
    if (at + len <= CACHE_BLOCK_BYTES) {
        struct span known = cache_get(fetch->cache, segment, block, at + (uint32_t)len);
        *ret_bytes = known.ptr == NULL ? NULL : known.ptr + at;
        return known.ptr != NULL;
    }
    assembled->len = 0;
    for (size_t left = len; left > 0; block++, at = 0) {
        uint32_t piece = (uint32_t)min_u64(left, CACHE_BLOCK_BYTES - at);
        struct span known = cache_get(fetch->cache, segment, block, at + piece);
        if (known.ptr == NULL)
            return false;
        buf_append(assembled, known.ptr + at, piece);
        left -= piece;
    }
    *ret_bytes = assembled->ptr;
    return true;
}

static bool range_holds(const struct range_read *range, uint64_t segment, uint64_t offset,
                        size_t len)
{
    return range->segment == segment && range->bytes.len > 0 && offset >= range->offset &&
           offset + len <= range->offset + range->bytes.len;
}

static enum err read_range(struct fetch *fetch, struct fetcher *fetcher, uint64_t segment,
                           uint64_t offset, size_t len)
{
    struct range_read *range = &fetcher->range;
    ASSERT(!range->running);
    forget_places(fetcher); /* the cache will take what is read */
    uint64_t from = offset, to = offset + len;
    if (fetcher->backward)
        from = from > fetcher->ahead ? from - fetcher->ahead : 0;
    else
        to += fetcher->ahead;
    from -= from % CACHE_BLOCK_BYTES;
    to = align_up(to, CACHE_BLOCK_BYTES);
    /* Never what may still be written while it is read. */
    uint64_t limit = wal_durable_end(fetch->wal, segment);
    if (offset + len > limit)
        return ERR_CORRUPT;
    to = min_u64(to, limit);
    range->segment = segment;
    range->offset = from;
    range->len = to - from;
    range->bytes.len = 0;
    range->err = ERR_OK;
    if (fetcher->synchronous) {
        range_work(&range->job, fetch->env->disk);
        keep_blocks(fetch, range);
        return ERR_OK;
    }
    range->running = true;
    if (fetch->waiting.first == NULL && may_start(fetch, range))
        start_range(fetch, range);
    else
        enqueue(&fetch->waiting, range);
    return ERR_AGAIN;
}

void fetch_resume(struct fetch *fetch)
{
    struct range_read *range;
    while ((range = fetch->ended.first) != NULL && may_answer(fetch, range)) {
        fetch->ended.first = range->next;
        range->running = false;
        if (range->layout != fetch->layout) /* of a file that may not be there any more */
            range->len = range->bytes.len = 0;
        struct fetcher *fetcher = (struct fetcher *)range;
        fetcher->done(fetcher->ctx);
    }
    while ((range = fetch->waiting.first) != NULL && may_start(fetch, range)) {
        fetch->waiting.first = range->next;
        start_range(fetch, range);
    }
}

static void enqueue(struct read_queue *queue, struct range_read *range)
{
    range->next = NULL;
    if (queue->first == NULL)
        queue->first = range;
    else
        queue->last->next = range;
    queue->last = range;
}

/* What was read may be much smaller than the answer: it may be compressed. */
static bool may_answer(struct fetch *fetch, const struct range_read *range)
{
    const struct fetcher *fetcher = (const struct fetcher *)range;
    const struct buf *out = fetch->env->ops->outbox(fetch->env, fetcher->link);
    return out == NULL || out->len <= ANSWERS_BYTES_MAX;
}

static bool may_start(struct fetch *fetch, const struct range_read *range)
{
    bool room = fetch->reading_bytes == 0 || fetch->reading_bytes + range->len <= READING_BYTES_MAX;
    return room && may_answer(fetch, range);
}

static void start_range(struct fetch *fetch, struct range_read *range)
{
    fetch->reading_bytes += range->len;
    range->fetch = fetch;
    range->layout = fetch->layout;
    range->job.work = range_work;
    range->job.done = range_done;
    fetch->env->ops->submit(fetch->env, &range->job);
}

static void range_work(struct job *job, struct disk *disk)
{
    struct range_read *range = (struct range_read *)job;
    range->err = fetch_read(disk, range->segment, range->offset, range->len, &range->bytes);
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

_Static_assert(offsetof(struct fetcher, range) == 0 && offsetof(struct range_read, job) == 0,
               "a job is its range_read, and that its fetcher");

static void range_done(struct job *job)
{
    struct range_read *range = (struct range_read *)job;
    struct fetch *fetch = range->fetch;
    fetch->reading_bytes -= range->len;
    if (range->layout == fetch->layout)
        keep_blocks(fetch, range);
    enqueue(&fetch->ended, range);
    fetch_resume(fetch);
}

static void keep_blocks(struct fetch *fetch, const struct range_read *range)
{
    for (size_t at = 0; at < range->bytes.len; at += CACHE_BLOCK_BYTES) {
        uint32_t len = (uint32_t)min_u64(range->bytes.len - at, CACHE_BLOCK_BYTES);
        cache_put(fetch->cache, range->segment, (range->offset + at) / CACHE_BLOCK_BYTES,
                  range->bytes.ptr + at, len);
    }
}

/* Compares events with what a search wants, and keeps or counts those that pass. */
#include "bucketd/core/events/sieve.h"

#include <stdlib.h>
#include <xxhash.h>

#include "bucketd/core/log/event.h"
#include "common/assert.h"

/* The answer is full with so many names. One segment's file may add as many at once. */
#define TALLIES_MAX INDEX_NAMES_MAX
#define CELLS       (4 * (size_t)TALLIES_MAX)
/* A window is left when looking at its events has taken so much (filter_cost): about 5 ms. */
#define COST_MAX 5000000u

_Static_assert(FIND_COUNT_MAX <= TALLIES_MAX, "each stream that is found has a tally");

struct tally {
    size_t key_at, key_len; /* in the keys */
    uint64_t events, bytes, first_ms, last_ms;
};

static enum err read_bytes(struct sieve *sieve, struct disk *disk, uint64_t segment, uint32_t first,
                           uint32_t last);
static bool passes(const struct sieve *sieve, const struct event_view *event, uint64_t *cost);
static bool has_text(struct sieve *sieve, struct span bytes);
static void put_lowered(struct buf *out, struct span bytes);
static void take(struct sieve *sieve, const struct event_view *event, uint64_t len);
static struct tally *find_tally(struct sieve *sieve, struct span key);

enum err sieve_init(struct sieve *sieve, const struct msg_find_req *req, uint64_t hash_seed)
{
    *sieve = (struct sieve){.what = (enum find_what)req->what,
                            .since_ms = req->since_ms,
                            .until_ms = req->until_ms,
                            .omit = req->omit & ~(uint64_t)PART_STREAM, /* for sieve_drop_erased */
                            .count_max = max_u64(1, min_u64(req->count, FIND_COUNT_MAX)),
                            .bytes_max = max_u64(1, min_u64(req->bytes, SCAN_CHUNK_BYTES)),
                            .hash_seed = hash_seed,
                            .reached_ms = UINT64_MAX};
    if (req->what > FIND_NAMES || req->text.len > FIND_TEXT_LEN_MAX ||
        filter_new(req->filter, &sieve->filter) != ERR_OK ||
        filter_new(req->readable, &sieve->readable) != ERR_OK)
        return ERR_INVALID;
    put_lowered(&sieve->text, req->text);
    if (sieve->what != FIND_EVENTS) {
        sieve->cells = calloc(CELLS, sizeof *sieve->cells);
        ASSERT(sieve->cells != NULL);
    }
    return ERR_OK;
}

void sieve_release(struct sieve *sieve)
{
    filter_free(sieve->filter);
    filter_free(sieve->readable);
    free(sieve->cells);
    buf_release(&sieve->text);
    buf_release(&sieve->found);
    buf_release(&sieve->tallies);
    buf_release(&sieve->keys);
    buf_release(&sieve->bytes);
    buf_release(&sieve->scratch);
    buf_release(&sieve->lowered);
}

bool sieve_is_full(const struct sieve *sieve)
{
    if (sieve->what == FIND_NAMES)
        return sieve->tallies.len >= TALLIES_MAX * sizeof(struct tally) ||
               sieve->keys.len >= sieve->bytes_max;
    return sieve->count >= sieve->count_max || sieve->found.len >= sieve->bytes_max;
}

enum err sieve_read(struct sieve *sieve, struct disk *disk, const struct format_salt *salt,
                    struct window *window)
{
    uint32_t *positions = (uint32_t *)window->positions.ptr;
    const uint32_t count = (uint32_t)(window->positions.len / sizeof *positions);
    if (count == 0)
        return ERR_CORRUPT; /* an index that has contradicted itself */
    index_sort_positions(positions, count);
    enum err err = read_bytes(sieve, disk, salt->segment, positions[0], positions[count - 1]);
    uint64_t cost = 0;
    for (uint32_t i = count; err == ERR_OK && i-- > 0;) {
        const size_t at = positions[i] - positions[0];
        const struct span record = span_of(sieve->bytes.ptr + at, sieve->bytes.len - at);
        struct event_view event;
        err = wal_decode_event(salt, positions[i], record, &sieve->scratch, &event);
        if (err != ERR_OK)
            break;
        if (sieve_is_full(sieve) || cost >= COST_MAX) {
            window->before = (struct place){event.partition, event.sequence + 1};
            break;
        }
        sieve->reached_ms = event.timestamp_ms;
        if (passes(sieve, &event, &cost) &&
            (has_text(sieve, event.payload) || has_text(sieve, event.metadata)))
            take(sieve, &event, wal_record_len(record));
    }
    return err;
}

/* From the first event up to the end of the last one, which tells its length itself. */
static enum err read_bytes(struct sieve *sieve, struct disk *disk, uint64_t segment, uint32_t first,
                           uint32_t last)
{
    enum err err = fetch_read(disk, segment, last, WAL_RECORD_BEGIN, &sieve->bytes);
    if (err != ERR_OK)
        return err;
    uint64_t len =
        sieve->bytes.len == WAL_RECORD_BEGIN ? wal_record_len(buf_span(&sieve->bytes)) : 0;
    if (len == 0 || len > EVENT_BYTES_MAX + 1024)
        return ERR_CORRUPT;
    len += last - first;
    err = fetch_read(disk, segment, first, len, &sieve->bytes);
    return err == ERR_OK && sieve->bytes.len < len ? ERR_CORRUPT : err;
}

/* All but the text. */
static bool passes(const struct sieve *sieve, const struct event_view *event, uint64_t *cost)
{
    const struct filter *const filters[] = {sieve->filter, sieve->readable};
    *cost += event->metadata.len + event->payload.len + event->tags.len;
    if ((event->more & MORE_EMPTIED) != 0 && sieve->what != FIND_NAMES)
        return false;
    if (event->timestamp_ms < sieve->since_ms || event->timestamp_ms > sieve->until_ms)
        return false;
    for (unsigned i = 0; i < 2; i++) {
        if (filters[i] == NULL)
            continue;
        *cost += filter_cost(filters[i], FILTER_EVENT(event));
        if (!filter_passes(filters[i], FILTER_EVENT(event)))
            return false;
    }
    return true;
}

static bool has_text(struct sieve *sieve, struct span bytes)
{
    if (sieve->text.len == 0 || bytes.len < sieve->text.len)
        return sieve->text.len == 0;
    sieve->lowered.len = 0;
    put_lowered(&sieve->lowered, bytes);
    return memmem(sieve->lowered.ptr, bytes.len, sieve->text.ptr, sieve->text.len) != NULL;
}

/* A to Z become a to z, 16 bytes at a time. */
static void put_lowered(struct buf *out, struct span bytes)
{
    uint8_t piece __attribute__((vector_size(16)));
    if (bytes.len == 0)
        return;
    uint8_t *to = buf_reserve(out, bytes.len + sizeof piece);
    memset(to + bytes.len, 0, sizeof piece);
    memcpy(to, bytes.ptr, bytes.len);
    for (size_t at = 0; at < bytes.len; at += sizeof piece) {
        memcpy(&piece, to + at, sizeof piece);
        piece |= (__typeof__(piece))((piece >= 'A') & (piece <= 'Z') & ('a' - 'A'));
        memcpy(to + at, &piece, sizeof piece);
    }
    out->len += bytes.len;
}

static void take(struct sieve *sieve, const struct event_view *event, uint64_t len)
{
    if (sieve->what == FIND_NAMES) {
        sieve_add_count(sieve, &(struct rec_name_count){.name = event->name,
                                                        .events = 1,
                                                        .bytes = len,
                                                        .first_ms = event->timestamp_ms,
                                                        .last_ms = event->timestamp_ms});
        return;
    }
    if (sieve->what == FIND_STREAMS) {
        uint8_t key[sizeof event->partition + STREAM_ID_LEN_MAX];
        memcpy(key, &event->partition, sizeof event->partition);
        memcpy(key + sizeof event->partition, event->stream.ptr, event->stream.len);
        const struct span stream = span_of(key, sizeof event->partition + event->stream.len);
        if (find_tally(sieve, stream)->events++ > 0)
            return;
    }
    commit_pack_event(&sieve->found, event, sieve->omit);
    sieve->count++;
}

/* Adds one where there is none. */
static struct tally *find_tally(struct sieve *sieve, struct span key)
{
    size_t cell = XXH3_64bits_withSeed(key.ptr, key.len, sieve->hash_seed) % CELLS;
    for (; sieve->cells[cell] != 0; cell = (cell + 1) % CELLS) {
        struct tally *tally = (struct tally *)sieve->tallies.ptr + (sieve->cells[cell] - 1);
        if (span_equal(span_of(sieve->keys.ptr + tally->key_at, tally->key_len), key))
            return tally;
    }
    struct tally *tally = (struct tally *)buf_extend(&sieve->tallies, sizeof *tally);
    *tally = (struct tally){.key_at = sieve->keys.len, .key_len = key.len, .first_ms = UINT64_MAX};
    buf_reserve(&sieve->keys, key.len + 1); /* an empty name needs an address, too */
    buf_append_span(&sieve->keys, key);
    sieve->cells[cell] = (uint32_t)(sieve->tallies.len / sizeof *tally);
    return tally;
}

bool sieve_may_want(const struct sieve *sieve, const struct index_name *name)
{
    const uint32_t count = sieve->filter != NULL ? sieve->filter->name_count : 0;
    bool named = count == 0;
    for (uint32_t i = 0; i < count && !named; i++)
        named = span_equal(filter_names(sieve->filter)[i], name->count.name);
    return named && name->count.last_ms >= sieve->since_ms &&
           name->count.first_ms <= sieve->until_ms;
}

bool sieve_takes_counts(const struct sieve *sieve)
{
    return sieve->what == FIND_NAMES && sieve->filter == NULL && sieve->readable == NULL &&
           sieve->text.len == 0 && sieve->since_ms == 0 && sieve->until_ms == UINT64_MAX;
}

void sieve_add_count(struct sieve *sieve, const struct rec_name_count *count)
{
    struct tally *tally = find_tally(sieve, count->name);
    tally->events += count->events;
    tally->bytes += count->bytes;
    tally->first_ms = min_u64(tally->first_ms, count->first_ms);
    tally->last_ms = max_u64(tally->last_ms, count->last_ms);
}

void sieve_drop_erased(struct sieve *sieve, const struct erasures *erasures)
{
    struct span list = buf_span(&sieve->found);
    struct rec_stored_event event;
    sieve->found.len = 0;
    for (const uint8_t *at = list.ptr; rec_next_stored_event(&list, &event) == ERR_OK;
         at = list.ptr) {
        if (erasures_have(erasures, (uint32_t)event.partition, event.stream, event.version)) {
            sieve->count--;
        } else {
            memmove(sieve->found.ptr + sieve->found.len, at, (size_t)(list.ptr - at));
            sieve->found.len += (size_t)(list.ptr - at);
        }
    }
}

struct span sieve_finish(struct sieve *sieve)
{
    const struct tally *tallies = (const struct tally *)sieve->tallies.ptr;
    const size_t count = sieve->what == FIND_NAMES ? sieve->tallies.len / sizeof *tallies : 0;
    for (size_t i = 0; i < count; i++) {
        const struct tally *tally = &tallies[i];
        const struct span name = span_of(sieve->keys.ptr + tally->key_at, tally->key_len);
        rec_pack_name_count(&sieve->found, &(struct rec_name_count){.name = name,
                                                                    .events = tally->events,
                                                                    .bytes = tally->bytes,
                                                                    .first_ms = tally->first_ms,
                                                                    .last_ms = tally->last_ms});
    }
    return buf_span(&sieve->found);
}

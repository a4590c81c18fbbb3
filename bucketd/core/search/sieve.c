/* Compares events with what a search wants, and keeps or counts those that pass. */
#include "bucketd/core/search/sieve.h"

#include <stdlib.h>
#include <xxhash.h>

#include "bucketd/core/events/commit.h"
#include "common/assert.h"
#include "common/json_quote.h"

/* The answer is full with so many names. One segment's file may add as many at once. */
#define TALLIES_MAX INDEX_NAMES_MAX
#define CELLS       (4 * (size_t)TALLIES_MAX)

_Static_assert(FIND_COUNT_MAX <= TALLIES_MAX, "each stream that is found has a tally");

struct tally {
    size_t key_at, key_len; /* in the keys */
    uint64_t events, bytes, first_ms, last_ms;
};

static bool has_text(struct sieve *sieve, struct span bytes);
static void put_lowered(struct buf *out, struct span bytes);
static void take(struct sieve *sieve, const struct event_view *event, uint64_t len);
static struct tally *find_tally(struct sieve *sieve, struct span key);

enum err sieve_init(struct sieve *sieve, const struct msg_find_req *req, uint64_t hash_seed)
{
    *sieve = (struct sieve){.what = (enum find_what)req->what,
                            .since_ms = req->since_ms,
                            .until_ms = req->until_ms,
                            .omit = req->omit,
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
    buf_release(&sieve->lowered);
    buf_release(&sieve->unescaped);
}

bool sieve_is_full(const struct sieve *sieve)
{
    if (sieve->what == FIND_NAMES)
        return sieve->tallies.len >= TALLIES_MAX * sizeof(struct tally) ||
               sieve->keys.len >= sieve->bytes_max;
    return sieve->count >= sieve->count_max || sieve->found.len >= sieve->bytes_max;
}

uint64_t sieve_add(struct sieve *sieve, const struct event_view *event, uint64_t len)
{
    uint64_t cost = 0;
    if (event->timestamp_ms < sieve->since_ms || event->timestamp_ms > sieve->until_ms)
        return cost;
    if (sieve->readable != NULL) {
        cost = filter_cost(sieve->readable, FILTER_EVENT(event));
        if (!filter_passes(sieve->readable, FILTER_EVENT(event)))
            return cost;
    }
    if (has_text(sieve, event->payload) || has_text(sieve, event->metadata))
        take(sieve, event, len);
    return cost + event->metadata.len + event->payload.len;
}

/* As it is, or as JSON encoders escape it. */
static bool has_text(struct sieve *sieve, struct span bytes)
{
    if (sieve->text.len == 0 || bytes.len < sieve->text.len)
        return sieve->text.len == 0;
    sieve->lowered.len = 0;
    put_lowered(&sieve->lowered, bytes);
    if (memmem(sieve->lowered.ptr, bytes.len, sieve->text.ptr, sieve->text.len) != NULL)
        return true;
    if (memchr(bytes.ptr, '\\', bytes.len) == NULL)
        return false;
    sieve->lowered.len = sieve->unescaped.len = 0;
    json_text_unescape(bytes, &sieve->unescaped);
    put_lowered(&sieve->lowered, buf_span(&sieve->unescaped));
    return memmem(sieve->lowered.ptr, sieve->lowered.len, sieve->text.ptr, sieve->text.len) != NULL;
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

/* Applies a search's conditions to each event, the cheapest first: the time, the user's right to
 * read, and then the text in the payload or the metadata, ignoring the case of ASCII letters.
 *
 * A match is kept (FIND_EVENTS), kept if it is the first of its stream (FIND_STREAMS), or counted
 * under its name (FIND_NAMES). The last two use tallies in a hash table of fixed size. The answer
 * counts as full long before that table is. */
#include "bucketd/core/search/search_filter.h"

#include <stdlib.h>

#include "bucketd/core/events/commit.h"
#include "common/assert.h"
#include "common/json_quote.h"
#include "common/name_hash.h"

/* The answer is full at this many names. One segment's index may add as many again at once. */
#define TALLIES_MAX INDEX_NAMES_MAX
#define CELLS       (4 * (size_t)TALLIES_MAX)

_Static_assert(FIND_COUNT_MAX <= TALLIES_MAX, "each stream that is found has a tally");

struct tally {
    size_t key_at, key_len; /* the key's place in filter->keys */
    uint64_t events, bytes, first_ms, last_ms;
};

static bool has_text(struct search_filter *filter, struct span bytes);
static void put_lowered(struct buf *out, struct span bytes);
static void take(struct search_filter *filter, const struct event_view *event, uint64_t len);
static struct tally *find_tally(struct search_filter *filter, struct span key);

enum err search_filter_init(struct search_filter *filter, const struct msg_find_req *req,
                            uint64_t hash_seed)
{
    *filter = (struct search_filter){.what = (enum find_what)req->what,
                                     .since_ms = req->since_ms,
                                     .until_ms = req->until_ms,
                                     .omit = req->omit,
                                     .count_max = max_u64(1, min_u64(req->count, FIND_COUNT_MAX)),
                                     .bytes_max = max_u64(1, min_u64(req->bytes, SCAN_CHUNK_BYTES)),
                                     .hash_seed = hash_seed,
                                     .reached_ms = UINT64_MAX};
    if (req->what > FIND_NAMES || req->text.len > FIND_TEXT_LEN_MAX ||
        filter_new(req->filter, &filter->wanted) != ERR_OK ||
        filter_new(req->readable, &filter->readable) != ERR_OK)
        return ERR_INVALID;
    put_lowered(&filter->text, req->text);
    if (filter->what != FIND_EVENTS) {
        filter->cells = calloc(CELLS, sizeof *filter->cells);
        ASSERT(filter->cells != NULL);
    }
    return ERR_OK;
}

void search_filter_release(struct search_filter *filter)
{
    filter_free(filter->wanted);
    filter_free(filter->readable);
    free(filter->cells);
    buf_release(&filter->text);
    buf_release(&filter->found);
    buf_release(&filter->tallies);
    buf_release(&filter->keys);
    buf_release(&filter->lowered);
    buf_release(&filter->unescaped);
}

bool search_filter_is_full(const struct search_filter *filter)
{
    if (filter->what == FIND_NAMES)
        return filter->tallies.len >= TALLIES_MAX * sizeof(struct tally) ||
               filter->keys.len >= filter->bytes_max;
    return filter->count >= filter->count_max || filter->found.len >= filter->bytes_max;
}

uint64_t search_filter_add(struct search_filter *filter, const struct event_view *event,
                           uint64_t len)
{
    uint64_t cost = 0;
    if (event->timestamp_ms < filter->since_ms || event->timestamp_ms > filter->until_ms)
        return cost;
    if (filter->readable != NULL) {
        cost = filter_cost(filter->readable, FILTER_EVENT(event));
        if (!filter_passes(filter->readable, FILTER_EVENT(event)))
            return cost;
    }
    if (has_text(filter, event->payload) || has_text(filter, event->metadata))
        take(filter, event, len);
    return cost + event->metadata.len + event->payload.len;
}

/* Whether the bytes contain the text, either literally or with JSON's escapes. */
static bool has_text(struct search_filter *filter, struct span bytes)
{
    if (filter->text.len == 0 || bytes.len < filter->text.len)
        return filter->text.len == 0;
    filter->lowered.len = 0;
    put_lowered(&filter->lowered, bytes);
    if (memmem(filter->lowered.ptr, bytes.len, filter->text.ptr, filter->text.len) != NULL)
        return true;
    if (memchr(bytes.ptr, '\\', bytes.len) == NULL)
        return false;
    filter->lowered.len = filter->unescaped.len = 0;
    json_text_unescape(bytes, &filter->unescaped);
    put_lowered(&filter->lowered, buf_span(&filter->unescaped));
    return memmem(filter->lowered.ptr, filter->lowered.len, filter->text.ptr, filter->text.len) !=
           NULL;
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

static void take(struct search_filter *filter, const struct event_view *event, uint64_t len)
{
    if (filter->what == FIND_NAMES) {
        search_filter_add_count(filter, &(struct rec_name_count){.name = event->name,
                                                                 .events = 1,
                                                                 .bytes = len,
                                                                 .first_ms = event->timestamp_ms,
                                                                 .last_ms = event->timestamp_ms});
        return;
    }
    if (filter->what == FIND_STREAMS) {
        uint8_t key[sizeof event->partition + STREAM_ID_LEN_MAX];
        memcpy(key, &event->partition, sizeof event->partition);
        memcpy(key + sizeof event->partition, event->stream.ptr, event->stream.len);
        const struct span stream = span_of(key, sizeof event->partition + event->stream.len);
        if (find_tally(filter, stream)->events++ > 0)
            return;
    }
    commit_pack_event(&filter->found, event, filter->omit);
    filter->count++;
}

static struct tally *find_tally(struct search_filter *filter, struct span key)
{
    size_t cell = name_hash(filter->hash_seed, key) % CELLS;
    for (; filter->cells[cell] != 0; cell = (cell + 1) % CELLS) {
        struct tally *tally = (struct tally *)filter->tallies.ptr + (filter->cells[cell] - 1);
        if (span_equal(span_of(filter->keys.ptr + tally->key_at, tally->key_len), key))
            return tally;
    }
    struct tally *tally = (struct tally *)buf_extend(&filter->tallies, sizeof *tally);
    *tally = (struct tally){.key_at = filter->keys.len, .key_len = key.len, .first_ms = UINT64_MAX};
    buf_reserve(&filter->keys, key.len + 1); /* an empty name needs an address, too */
    buf_append_span(&filter->keys, key);
    filter->cells[cell] = (uint32_t)(filter->tallies.len / sizeof *tally);
    return tally;
}

bool search_filter_may_want(const struct search_filter *filter, const struct index_name *name)
{
    const uint32_t count = filter->wanted != NULL ? filter->wanted->name_count : 0;
    bool named = count == 0;
    for (uint32_t i = 0; i < count && !named; i++)
        named = span_equal(filter_names(filter->wanted)[i], name->count.name);
    return named && name->count.last_ms >= filter->since_ms &&
           name->count.first_ms <= filter->until_ms;
}

bool search_filter_takes_counts(const struct search_filter *filter)
{
    return filter->what == FIND_NAMES && filter->wanted == NULL && filter->readable == NULL &&
           filter->text.len == 0 && filter->since_ms == 0 && filter->until_ms == UINT64_MAX;
}

void search_filter_add_count(struct search_filter *filter, const struct rec_name_count *count)
{
    struct tally *tally = find_tally(filter, count->name);
    tally->events += count->events;
    tally->bytes += count->bytes;
    tally->first_ms = min_u64(tally->first_ms, count->first_ms);
    tally->last_ms = max_u64(tally->last_ms, count->last_ms);
}

struct span search_filter_finish(struct search_filter *filter)
{
    const struct tally *tallies = (const struct tally *)filter->tallies.ptr;
    const size_t count = filter->what == FIND_NAMES ? filter->tallies.len / sizeof *tallies : 0;
    for (size_t i = 0; i < count; i++) {
        const struct tally *tally = &tallies[i];
        const struct span name = span_of(filter->keys.ptr + tally->key_at, tally->key_len);
        rec_pack_name_count(&filter->found, &(struct rec_name_count){.name = name,
                                                                     .events = tally->events,
                                                                     .bytes = tally->bytes,
                                                                     .first_ms = tally->first_ms,
                                                                     .last_ms = tally->last_ms});
    }
    return buf_span(&filter->found);
}

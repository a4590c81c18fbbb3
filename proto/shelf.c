/* Writes and reads the ring and the hash table of the read cache.
 *
 * Everything shared is read and written in words, which a reader acquires and the writer releases.
 * So a reader that has seen a word of a new event also sees that the tail has moved. */
#include "proto/shelf.h"

#include <stdatomic.h>

#include "common/assert.h"
#include "common/limits.h"
#include "common/name_hash.h"
#include "common/partition_map.h"
#include "common/stream_name.h"

#define WORD        sizeof(uint64_t)
#define PAGE        4096u
#define LINE_SLOTS  8u
#define EVENTS_MIN  (64ull << 10)
#define EVENT_BYTES 512u /* the ring's bytes for each slot of the table */
#define TABLE_PART  (EVENT_BYTES / WORD + 1)
/* An event may take at most 1/EVENT_PART of the limit, and at most RECORD_BYTES_MAX. */
#define EVENT_PART       32u
#define RECORD_BYTES_MAX (1u << 20)
/* The tail moves in steps of 1/TAIL_PART of the limit, so that it stays in readers' CPU caches. */
#define TAIL_PART 32u
/* A reader tries this often to find no commit under way. */
#define LOOKS_MAX 2u
/* An event has hints, for prefetching, to this many events before its previous one. */
#define HINTS 7u

/* The first words. Watermarks follow, one for each partition of the bucket. */
enum { HEAD_TAIL, HEAD_LEVEL, HEAD_REACHED, HEAD_WORDS = 8 };

/* The header that precedes a stored event in the ring. */
struct shelf_event {
    uint64_t previous; /* the place of its stream's previous event; 0 if that isn't cached */
    uint64_t first;    /* the stream's versions below it are trimmed, as of this event */
    struct uuid partition_key;
    uint32_t len : 31;    /* the stored event's length */
    uint32_t is_read : 1; /* a query has put its stream here */
    /* How many words before this event the earlier ones lie, the nearest first; 0: unknown. */
    uint32_t hints[HINTS];
};
_Static_assert(sizeof(struct shelf_event) == 8 * WORD, "whole words");

/* The part of an event that tells a reader its stream and version. */
struct event_head {
    struct shelf_event shelf;
    struct stored_event_head stored;
    uint8_t stream[STREAM_ID_LEN_MAX + 1];
};

size_t shelf_head_len(uint32_t partitions)
{
    return align_up((HEAD_WORDS + partitions) * WORD, PAGE);
}

/* Returns the bytes that the head and the table leave to the ring. */
static uint64_t events_bytes_of(uint64_t len, uint32_t partitions)
{
    const uint64_t rest = len - min_u64(len, shelf_head_len(partitions));
    return rest - align_up(rest / TABLE_PART, PAGE);
}

size_t shelf_len(uint64_t budget, uint32_t partitions)
{
    const uint64_t len = budget - budget % PAGE;
    return events_bytes_of(len, partitions) >= EVENTS_MIN ? len : 0;
}

bool shelf_open(struct shelf *shelf, void *memory, size_t len, uint32_t bucket_count,
                uint32_t partition_count)
{
    uint32_t partitions = slot_count_bound(bucket_count, partition_count);
    if (len == 0 || shelf_len(len, partitions) != len)
        return false;
    const uint64_t events_bytes = events_bytes_of(len, partitions);
    uint8_t *at = memory;
    *shelf = (struct shelf){.head = memory,
                            .slots = (void *)(at + shelf_head_len(partitions)),
                            .events = (void *)(at + len - events_bytes),
                            .lines = events_bytes / EVENT_BYTES / LINE_SLOTS,
                            .events_bytes = events_bytes,
                            .mask = UINT64_MAX >> __builtin_clzll(events_bytes - 1),
                            .bucket_count = bucket_count,
                            .partitions = partitions,
                            .limit = events_bytes};
    return true;
}

void shelf_release(struct shelf *shelf)
{
    buf_release(&shelf->record);
}

/* --- Places. A lap has a power of two of them, and those beyond the ring are skipped --- */

/* Returns the bytes from this place to the ring's end. */
static uint64_t room_at(const struct shelf *shelf, uint64_t place)
{
    return shelf->events_bytes - min_u64(place & shelf->mask, shelf->events_bytes);
}

static uint64_t next_lap(const struct shelf *shelf, uint64_t place)
{
    return (place | shelf->mask) + 1;
}

/* Returns the place that lies this many bytes before the writer's end, at most one ring's
 * length. */
static uint64_t before_end(const struct shelf *shelf, uint64_t bytes)
{
    const uint64_t skipped = shelf->mask + 1 - shelf->events_bytes;
    return shelf->end - bytes - ((shelf->end & shelf->mask) < bytes ? skipped : 0);
}

/* --- Words --- */

static _Atomic uint64_t *words_at(const struct shelf *shelf, uint64_t place)
{
    return shelf->events + (shelf->events_bytes - room_at(shelf, place)) / WORD;
}

/* Copies whole words as far as the ring goes, and fills the rest with zeros. */
static void read_words(const struct shelf *shelf, uint64_t place, void *to, size_t len)
{
    const _Atomic uint64_t *from = words_at(shelf, place);
    uint64_t room = room_at(shelf, place);
    size_t count = min_u64(len, room) / WORD;
#pragma GCC unroll 8
    for (size_t i = 0; i < count; i++) {
        uint64_t word = atomic_load_explicit(&from[i], memory_order_acquire);
        memcpy((uint8_t *)to + i * WORD, &word, WORD);
    }
    memset((uint8_t *)to + count * WORD, 0, len - count * WORD);
}

static void write_words(struct shelf *shelf, uint64_t place, const void *from, size_t len)
{
    _Atomic uint64_t *to = words_at(shelf, place);
    for (size_t i = 0; i < len / WORD; i++) {
        uint64_t word;
        memcpy(&word, (const uint8_t *)from + i * WORD, WORD);
        atomic_store_explicit(&to[i], word, memory_order_release);
    }
}

/* Whether nothing from this place on had been overwritten when the last word was read. */
static bool is_whole(const struct shelf *shelf, uint64_t place)
{
    return place != 0 &&
           place >= atomic_load_explicit(&shelf->head[HEAD_TAIL], memory_order_acquire);
}

/* --- The table: a slot is a place and 16 bits of the name's hash --- */

static uint64_t slot_make(uint64_t place, uint64_t tag)
{
    return place / WORD << 16 | tag;
}

static uint64_t slot_place(uint64_t slot)
{
    return (slot >> 16) * WORD;
}

static _Atomic uint64_t *line_of(const struct shelf *shelf, struct span stream, uint64_t *ret_tag)
{
    uint64_t hash = name_hash(0, stream);
    *ret_tag = hash >> 48;
    return shelf->slots + ((hash & UINT32_MAX) * shelf->lines >> 32) * LINE_SLOTS;
}

/* Returns a stream's slot, or else the one that it may take, which has the oldest event of its
 * line. *ret_place and *ret_head are those of the stream's newest event, which was intact when this
 * returned. *ret_place is 0 if the stream isn't there. */
static _Atomic uint64_t *find(const struct shelf *shelf, uint64_t partition, struct span stream,
                              uint64_t *ret_tag, uint64_t *ret_place, struct event_head *ret_head)
{
    _Atomic uint64_t *line = line_of(shelf, stream, ret_tag), *oldest = line;
    uint64_t oldest_slot = UINT64_MAX;
    *ret_place = 0;
    for (unsigned i = 0; i < LINE_SLOTS; i++) {
        uint64_t slot = atomic_load_explicit(&line[i], memory_order_acquire);
        uint64_t place = slot_place(slot);
        if ((slot & 0xffff) == *ret_tag && is_whole(shelf, place)) {
            read_words(shelf, place, ret_head,
                       offsetof(struct event_head, stream) +
                           align_up(min_u64(stream.len, STREAM_ID_LEN_MAX), WORD));
            const struct stored_event_head *stored = &ret_head->stored;
            if (stored->partition == partition && stored->stream_len == stream.len &&
                memcmp(ret_head->stream, stream.ptr, stream.len) == 0 && is_whole(shelf, place)) {
                *ret_place = place;
                return &line[i];
            }
        }
        if (slot < oldest_slot) {
            oldest_slot = slot;
            oldest = &line[i];
        }
    }
    return oldest;
}

/* --- The writer --- */

void shelf_clear(struct shelf *shelf)
{
    /* All places of an earlier process lie before this one, wherever it had got to. */
    const uint64_t tail = atomic_load(&shelf->head[HEAD_TAIL]);
    shelf->end = next_lap(shelf, next_lap(shelf, tail));
    shelf->left_end = tail != 0 ? shelf->end + shelf->events_bytes : 0;
    shelf->used = false;
    atomic_store(&shelf->head[HEAD_LEVEL], 0);
    atomic_store(&shelf->head[HEAD_TAIL], shelf->end);
}

void shelf_set_level(struct shelf *shelf, uint64_t until_ns)
{
    if (atomic_load_explicit(&shelf->head[HEAD_LEVEL], memory_order_relaxed) != until_ns)
        atomic_store_explicit(&shelf->head[HEAD_LEVEL], until_ns, memory_order_release);
}

static void keep_limit(struct shelf *shelf)
{
    if (atomic_load_explicit(&shelf->head[HEAD_TAIL], memory_order_relaxed) <
        before_end(shelf, shelf->limit))
        atomic_store(&shelf->head[HEAD_TAIL],
                     before_end(shelf, shelf->limit - shelf->limit / TAIL_PART));
}

void shelf_set_limit(struct shelf *shelf, uint64_t bytes)
{
    shelf->limit = min_u64(max_u64(bytes - bytes / TABLE_PART, EVENTS_MIN), shelf->events_bytes);
    keep_limit(shelf);
}

/* Takes memory that an earlier process has left, from the ring's end towards the writer, who begins
 * at its start. */
static struct span take_left(struct shelf *shelf, uint64_t bytes)
{
    const uint64_t len = min_u64(bytes, shelf->left_end - align_up(shelf->end, PAGE));
    shelf->left_end -= len;
    return span_of((const void *)words_at(shelf, shelf->left_end), len);
}

struct span shelf_take_unused(struct shelf *shelf, uint64_t bytes)
{
    if (shelf->left_end > align_up(shelf->end, PAGE))
        return take_left(shelf, bytes);
    /* The writer has reused whatever lies more than a lap back. */
    uint64_t from =
        max_u64(shelf->returned, align_up(before_end(shelf, shelf->events_bytes), PAGE));
    if (room_at(shelf, from) == 0)
        from = next_lap(shelf, from);
    const uint64_t len = min_u64(bytes, room_at(shelf, from));
    if (from + len > before_end(shelf, shelf->limit))
        return (struct span){0};
    shelf->returned = from + len;
    return span_of((const void *)words_at(shelf, from), len);
}

uint64_t shelf_bytes(const struct shelf *shelf)
{
    const uint64_t tail = atomic_load_explicit(&shelf->head[HEAD_TAIL], memory_order_relaxed);
    return shelf->end < next_lap(shelf, tail) ? shelf->end - tail
                                              : room_at(shelf, tail) + (shelf->end & shelf->mask);
}

/* The position never falls: a reader may be between an earlier process's answer and
 * shelf_reached. */
void shelf_set_reached(struct shelf *shelf, uint64_t position)
{
    if (position > atomic_load_explicit(&shelf->head[HEAD_REACHED], memory_order_relaxed))
        atomic_store_explicit(&shelf->head[HEAD_REACHED], position, memory_order_release);
}

static _Atomic uint64_t *watermark_of(const struct shelf *shelf, uint64_t partition)
{
    uint32_t i = slot_of((uint32_t)partition, shelf->bucket_count);
    ASSERT(partition <= UINT32_MAX && i < shelf->partitions);
    return &shelf->head[HEAD_WORDS + i];
}

void shelf_set_watermark(struct shelf *shelf, uint64_t partition, uint64_t watermark)
{
    atomic_store_explicit(watermark_of(shelf, partition), watermark, memory_order_release);
}

bool shelf_shows(const struct shelf *shelf, uint64_t partition, struct span stream)
{
    uint64_t tag, place = 0;
    struct event_head head;
    if (shelf->used)
        (void)find(shelf, partition, stream, &tag, &place, &head);
    return place != 0;
}

bool shelf_has(const struct shelf *shelf, uint64_t partition, struct span stream, uint64_t version)
{
    uint64_t tag, place;
    struct event_head head;
    (void)find(shelf, partition, stream, &tag, &place, &head);
    if (place == 0 || head.stored.version - version >= SHELF_STRETCH_MAX)
        return false;
    for (uint64_t at = head.stored.version; at > version && is_whole(shelf, place); at--)
        read_words(shelf, place + offsetof(struct shelf_event, previous), &place, sizeof place);
    return is_whole(shelf, place);
}

/* An event never crosses the ring's end. */
static uint64_t take_room(struct shelf *shelf, size_t len)
{
    const uint64_t place =
        len <= room_at(shelf, shelf->end) ? shelf->end : next_lap(shelf, shelf->end);
    shelf->end = place + len;
    keep_limit(shelf);
    return place;
}

/* Takes over the previous event's hints, relative to `place`. A hint that overflows only fetches in
 * vain. */
static void inherit_hints(struct shelf_event *head, uint64_t place,
                          const struct shelf_event *before)
{
    const uint32_t step = (uint32_t)((place - head->previous) / WORD);
    head->hints[0] = before->previous != 0 ? (uint32_t)((place - before->previous) / WORD) : 0;
    for (unsigned i = 1; i < HINTS && before->hints[i - 1] != 0; i++)
        head->hints[i] = before->hints[i - 1] + step;
}

/* Writes an event into the ring, and returns its place, or 0 if it is too large. `head` lacks only
 * its length and hints. `before` is the previous event's header, or zeros. */
static uint64_t put(struct shelf *shelf, const struct rec_stored_event *event,
                    struct shelf_event head, const struct shelf_event *before)
{
    const uint64_t len_max = min_u64(shelf->limit / EVENT_PART, RECORD_BYTES_MAX);
    struct buf *record = &shelf->record;
    if (event->metadata.len + event->payload.len + event->tags.len > len_max)
        return 0;
    record->len = 0;
    rec_pack_stored_event(record, event);
    head.len = record->len & INT32_MAX;
    buf_append_zeros(record, align_up(record->len, WORD) - record->len);
    const uint64_t place = take_room(shelf, sizeof head + record->len);
    inherit_hints(&head, place, before);
    write_words(shelf, place, &head, sizeof head);
    write_words(shelf, place + sizeof head, record->ptr, record->len);
    buf_clear(record, 1 << 16);
    return place;
}

void shelf_begin(struct shelf *shelf, const struct rec_stored_event *event)
{
    const struct shelf_event head = {.first = event->version,
                                     .partition_key =
                                         stream_name_key(&event->partition_key, event->stream)};
    const uint64_t place = put(shelf, event, head, &(struct shelf_event){0});
    if (place != 0)
        shelf_show(shelf, event->partition, event->stream, place);
    else
        shelf_hide(shelf, event->partition, event->stream);
}

void shelf_add(struct shelf *shelf, const struct rec_stored_event *event, uint64_t first)
{
    uint64_t tag, previous, place = 0;
    struct event_head newest;
    _Atomic uint64_t *slot = find(shelf, event->partition, event->stream, &tag, &previous, &newest);
    if (previous == 0)
        return; /* the stream was evicted meanwhile */
    const struct shelf_event head = {.previous = previous,
                                     .first = max_u64(first, newest.shelf.first),
                                     .partition_key = newest.shelf.partition_key,
                                     .is_read = newest.shelf.is_read};
    if (head.first <= event->version &&
        (head.is_read || event->version - head.first < SHELF_STRETCH_MAX))
        place = put(shelf, event, head, &newest.shelf);
    atomic_store_explicit(slot, place == 0 ? 0 : slot_make(place, tag), memory_order_release);
}

void shelf_hide(struct shelf *shelf, uint64_t partition, struct span stream)
{
    uint64_t tag, place = 0;
    struct event_head head;
    _Atomic uint64_t *slot = find(shelf, partition, stream, &tag, &place, &head);
    if (place != 0)
        atomic_store_explicit(slot, 0, memory_order_release);
}

uint64_t shelf_put(struct shelf *shelf, const struct rec_stored_event *event,
                   const struct uuid *key, uint64_t first, uint64_t previous)
{
    const struct shelf_event head = {
        .previous = previous, .first = first, .partition_key = *key, .is_read = true};
    struct shelf_event before = {0};
    if (is_whole(shelf, previous))
        read_words(shelf, previous, &before, sizeof before);
    return put(shelf, event, head, &before);
}

void shelf_show(struct shelf *shelf, uint64_t partition, struct span stream, uint64_t place)
{
    uint64_t tag, shown;
    struct event_head head;
    _Atomic uint64_t *slot = find(shelf, partition, stream, &tag, &shown, &head);
    if (!is_whole(shelf, place))
        return;
    shelf->used = true;
    atomic_store_explicit(slot, slot_make(place, tag), memory_order_release);
}

/* --- Readers --- */

/* The part that all reads ask: which stream, and how fresh the answer must be. */
struct question {
    uint64_t partition, need, mode, now_ns;
    struct span stream;
    const struct uuid *partition_key;
};

/* Finds a stream's newest event, if the shelf is fresh enough for the question. The reply shows all
 * events below *ret_watermark, and none above. So a transaction is shown whole or not at all,
 * because the watermark moves when all its events are there. If one has arrived between reading the
 * watermark and the slot, another try finds it whole. */
static bool find_newest(const struct shelf *shelf, const struct question *q, uint64_t *ret_place,
                        struct event_head *ret_head, uint64_t *ret_watermark)
{
    const _Atomic uint64_t *watermark = watermark_of(shelf, q->partition);
    uint64_t tag, level = atomic_load_explicit(&shelf->head[HEAD_LEVEL], memory_order_acquire);
    if (q->now_ns >= level || (q->mode == READ_STRONG && level != UINT64_MAX))
        return false;
    for (unsigned i = 0; i < LOOKS_MAX; i++) {
        *ret_watermark = atomic_load_explicit(watermark, memory_order_acquire);
        (void)find(shelf, q->partition, q->stream, &tag, ret_place, ret_head);
        if (*ret_place == 0)
            return false;
        if (ret_head->stored.sequence < *ret_watermark)
            return uuid_equal(&ret_head->shelf.partition_key, q->partition_key) &&
                   *ret_watermark >= q->need;
    }
    return false;
}

bool shelf_version(const struct shelf *shelf, const struct msg_version_req *req, uint64_t now_ns,
                   struct msg_number_reply *ret_reply)
{
    const struct question q = {req->partition, req->need,   req->mode,
                               now_ns,         req->stream, &req->partition_key};
    struct event_head head;
    uint64_t place, watermark;
    if (!find_newest(shelf, &q, &place, &head, &watermark))
        return false;
    *ret_reply = (struct msg_number_reply){.req_id = req->req_id,
                                           .present = true,
                                           .value = head.stored.version,
                                           .watermark = watermark,
                                           .first = head.shelf.first};
    return true;
}

uint64_t shelf_reached(const struct shelf *shelf)
{
    return atomic_load_explicit(&shelf->head[HEAD_REACHED], memory_order_acquire);
}

/* Appends the event at this place to `events`. Returns false unless it has this version. */
static bool copy_event(const struct shelf *shelf, uint64_t place, uint64_t version,
                       struct buf *events)
{
    struct shelf_event head;
    struct stored_event_head stored;
    read_words(shelf, place, &head, sizeof head);
    if (head.len < sizeof stored || head.len > 2 * RECORD_BYTES_MAX ||
        sizeof head + align_up(head.len, WORD) > room_at(shelf, place))
        return false;
    uint8_t *to = buf_reserve(events, align_up(head.len, WORD));
    read_words(shelf, place + sizeof head, to, align_up(head.len, WORD));
    memcpy(&stored, to, sizeof stored);
    events->len += head.len;
    return stored.version == version;
}

/* Prefetches an event. `len` is a guess at its stored length. */
static void prefetch_event(const struct shelf *shelf, uint64_t place, uint64_t len)
{
    const uint8_t *from = (const uint8_t *)words_at(shelf, place);
    len = min_u64(sizeof(struct shelf_event) + len + CACHE_LINE_BYTES, EVENT_BYTES);
    for (uint64_t at = 0; at < len; at += CACHE_LINE_BYTES)
        __builtin_prefetch(from + at);
}

void shelf_expect_name(const struct shelf *shelf, const struct msg_scan_stream_req *req)
{
    uint64_t tag;
    __builtin_prefetch(line_of(shelf, req->stream, &tag));
}

void shelf_expect_scan(const struct shelf *shelf, const struct msg_scan_stream_req *req)
{
    uint64_t tag;
    const _Atomic uint64_t *line = line_of(shelf, req->stream, &tag);
    for (unsigned i = 0; i < LINE_SLOTS; i++) {
        uint64_t slot = atomic_load_explicit(&line[i], memory_order_relaxed);
        if ((slot & 0xffff) == tag)
            prefetch_event(shelf, slot_place(slot), EVENT_BYTES);
    }
}

/* Prefetches up to `count` events before this one. A stream's events lie far apart, and often have
 * similar sizes. Without this, the CPU would wait for memory once for each. */
static void expect_events(const struct shelf *shelf, uint64_t place,
                          const struct shelf_event *event, uint64_t count)
{
    if (count > 0)
        prefetch_event(shelf, event->previous, event->len);
    for (unsigned i = 0; i < HINTS && i + 1 < count && event->hints[i] != 0; i++)
        prefetch_event(shelf, place - event->hints[i] * WORD, event->len);
}

bool shelf_scan(const struct shelf *shelf, const struct msg_scan_stream_req *req, uint64_t now_ns,
                struct buf *events, struct msg_events_reply *ret_reply)
{
    const struct question q = {req->partition, req->need,   req->mode,
                               now_ns,         req->stream, &req->partition_key};
    struct event_head head;
    uint64_t place, watermark, places[SHELF_STRETCH_MAX];
    if (req->watermark != UINT64_MAX || req->count == 0 ||
        !find_newest(shelf, &q, &place, &head, &watermark))
        return false;
    const uint64_t first = head.shelf.first, last = head.stored.version;
    const uint64_t low = max_u64(req->reverse ? req->to : req->from, first);
    const uint64_t high = min_u64(req->reverse ? req->from : req->to, last);
    *ret_reply = (struct msg_events_reply){
        .req_id = req->req_id, .next = req->from, .watermark = watermark, .first = first};
    if (!req->reverse && low == last + 1 && req->to >= low)
        return true; /* nothing new */
    if (low > high || last - high >= SHELF_STRETCH_MAX ||
        (!req->reverse && high - low >= SHELF_STRETCH_MAX))
        return false;
    /* The places of the wanted events, from the newest one on. */
    uint64_t wanted = high - low + 1, found = 0;
    if (req->reverse)
        wanted = min_u64(wanted, min_u64(req->count, SHELF_STRETCH_MAX));
    for (uint64_t version = last; found < wanted; version--) {
        struct shelf_event event;
        if (!is_whole(shelf, place))
            return false;
        if (version <= high)
            places[found++] = place;
        read_words(shelf, place, &event, sizeof event);
        if ((last - version) % (HINTS + 1) == 0)
            expect_events(shelf, place, &event, version - (high + 1 - wanted));
        place = event.previous < place ? event.previous : 0;
    }
    size_t start = events->len;
    uint64_t count = 0;
    while (count < min_u64(found, req->count) && (count == 0 || events->len - start < req->bytes)) {
        uint64_t at = req->reverse ? count : found - 1 - count;
        if (!copy_event(shelf, places[at], high - at, events))
            return false;
        count++;
    }
    ret_reply->count = count;
    ret_reply->more = high - low + 1 > count;
    ret_reply->next = req->reverse ? high - min_u64(count, high) : low + count;
    ret_reply->events = span_of(events->ptr + start, events->len - start);
    return is_whole(shelf, places[found - 1]);
}

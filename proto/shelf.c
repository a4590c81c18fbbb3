/* The ring, its table, and copies of both that can't be torn without being noticed.
 *
 * All that both sides touch is read and written in words: a reader acquires each word, and the
 * writer releases it. So who has read a word of a new event also sees that the tail has moved. */
#include "proto/shelf.h"

#include <stdatomic.h>
#include <xxhash.h>

#include "common/assert.h"
#include "common/limits.h"
#include "common/partition_map.h"
#include "common/stream_name.h"

#define WORD        sizeof(uint64_t)
#define PAGE        4096u
#define LINE_SLOTS  8u
#define EVENTS_MIN  (64ull << 10)
#define EVENT_BYTES 512u /* of the ring for each place in the table */
/* An event may take this part of the ring. */
#define EVENT_PART 32u
/* The tail moves in steps of this part of the ring, so that readers' caches keep it. */
#define TAIL_PART 32u
/* A reader tries so often to find no commit under way. */
#define LOOKS_MAX 2u
/* So much is asked of the memory ahead of a scan: when its events' size is known, and before. */
#define EXPECTED_BYTES_MAX (8u << 10)
#define GUESSED_EVENTS_MAX 8u

/* The first words. Watermarks follow, one for each partition of the bucket. */
enum { HEAD_TAIL, HEAD_LEVEL, HEAD_REACHED, HEAD_WORDS = 8 };

/* In the ring, before a stored event. */
struct shelf_event {
    uint64_t previous; /* place of the event before it in its stream; 0: not shown */
    uint64_t len;      /* of the stored event */
    struct uuid partition_key;
};
_Static_assert(sizeof(struct shelf_event) == 4 * WORD, "whole words");

/* What a reader needs of an event to know whose it is. */
struct event_head {
    struct shelf_event shelf;
    struct stored_event_head stored;
    uint8_t stream[STREAM_ID_LEN_MAX + 1];
};

static size_t head_len(uint32_t partitions)
{
    return align_up((HEAD_WORDS + partitions) * WORD, PAGE);
}

static uint64_t line_count(uint64_t events_bytes)
{
    return events_bytes / EVENT_BYTES / LINE_SLOTS;
}

static size_t len_of(uint64_t events_bytes, uint32_t partitions)
{
    size_t table = align_up(line_count(events_bytes) * LINE_SLOTS * WORD, PAGE);
    return head_len(partitions) + table + events_bytes;
}

/* A power of two, so that a place leads to its words by a mask. */
static uint64_t events_bytes_of(uint64_t budget)
{
    uint64_t bytes = budget < EVENTS_MIN ? 0 : EVENTS_MIN;
    while (bytes != 0 && 2 * bytes <= budget)
        bytes *= 2;
    return bytes;
}

size_t shelf_len(uint64_t budget, uint32_t partitions)
{
    uint64_t events_bytes = events_bytes_of(budget);
    return events_bytes != 0 ? len_of(events_bytes, partitions) : 0;
}

bool shelf_open(struct shelf *shelf, void *memory, size_t len, uint32_t bucket_count,
                uint32_t partition_count)
{
    uint32_t partitions = slot_count_bound(bucket_count, partition_count);
    uint64_t behind_head = len - min_u64(len, head_len(partitions));
    uint64_t events_bytes = events_bytes_of(behind_head); /* the table is far smaller */
    if (events_bytes == 0 || len_of(events_bytes, partitions) != len)
        return false;
    uint8_t *at = memory;
    *shelf = (struct shelf){.head = memory,
                            .slots = (void *)(at + head_len(partitions)),
                            .events = (void *)(at + len - events_bytes),
                            .lines = line_count(events_bytes),
                            .events_bytes = events_bytes,
                            .bucket_count = bucket_count,
                            .partitions = partitions};
    return true;
}

void shelf_release(struct shelf *shelf)
{
    buf_release(&shelf->record);
}

/* --- Words --- */

static _Atomic uint64_t *words_at(const struct shelf *shelf, uint64_t place)
{
    return shelf->events + (place & (shelf->events_bytes - 1)) / WORD;
}

/* Whole words, as far as the ring goes; zeros behind them. */
static void read_words(const struct shelf *shelf, uint64_t place, void *to, size_t len)
{
    const _Atomic uint64_t *from = words_at(shelf, place);
    uint64_t room = shelf->events_bytes - (place & (shelf->events_bytes - 1));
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

/* Nothing from this place on had been overwritten when the last word was read. */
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
    uint64_t hash = XXH3_64bits(stream.ptr, stream.len);
    *ret_tag = hash >> 48;
    return shelf->slots + (hash & (shelf->lines - 1)) * LINE_SLOTS;
}

/* The slot of a stream, or the one that it may take: that with the oldest event. *ret_head: of its
 * newest event, which was whole when this returns; *ret_place 0: it isn't there. */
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
            read_words(shelf, place, ret_head, sizeof *ret_head);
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
    /* Wherever the earlier process was: all its places lie before this. */
    shelf->end = atomic_load(&shelf->head[HEAD_TAIL]) + 2 * shelf->events_bytes;
    shelf->end -= shelf->end % shelf->events_bytes;
    atomic_store(&shelf->head[HEAD_LEVEL], 0);
    atomic_store(&shelf->head[HEAD_TAIL], shelf->end);
}

void shelf_set_level(struct shelf *shelf, uint64_t until_ns)
{
    if (atomic_load_explicit(&shelf->head[HEAD_LEVEL], memory_order_relaxed) != until_ns)
        atomic_store_explicit(&shelf->head[HEAD_LEVEL], until_ns, memory_order_release);
}

/* It never falls: a reader may be between an earlier process's answer and shelf_reached. */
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

/* An event never crosses the ring's end. */
static uint64_t take_room(struct shelf *shelf, size_t len)
{
    uint64_t ring = shelf->events_bytes, place = shelf->end, in = place & (ring - 1);
    if (in + len > ring)
        place += ring - in;
    shelf->end = place + len;
    uint64_t tail = atomic_load_explicit(&shelf->head[HEAD_TAIL], memory_order_relaxed);
    if (shelf->end > tail + ring)
        atomic_store(&shelf->head[HEAD_TAIL], shelf->end - ring + ring / TAIL_PART);
    return place;
}

static uint64_t put(struct shelf *shelf, const struct rec_stored_event *event, uint64_t previous,
                    const struct uuid *key)
{
    struct buf *record = &shelf->record;
    struct shelf_event head = {.previous = previous, .partition_key = *key};
    record->len = 0;
    buf_append(record, &head, sizeof head);
    rec_pack_stored_event(record, event);
    head.len = record->len - sizeof head;
    memcpy(record->ptr, &head, sizeof head);
    buf_append_zeros(record, align_up(record->len, WORD) - record->len);
    uint64_t place = 0;
    if (record->len <= shelf->events_bytes / EVENT_PART) {
        place = take_room(shelf, record->len);
        write_words(shelf, place, record->ptr, record->len);
    }
    buf_clear(record, 1 << 16);
    return place;
}

void shelf_add(struct shelf *shelf, const struct rec_stored_event *event)
{
    uint64_t tag, previous;
    struct event_head head;
    _Atomic uint64_t *slot = find(shelf, event->partition, event->stream, &tag, &previous, &head);
    if (previous == 0)
        return; /* it was pushed out meanwhile */
    uint64_t place = put(shelf, event, previous, &head.shelf.partition_key);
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

uint64_t shelf_put(struct shelf *shelf, const struct rec_stored_event *event, uint64_t previous)
{
    struct uuid key = stream_name_key(&event->partition_key, event->stream);
    return put(shelf, event, previous, &key);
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

/* What every read asks: how fresh, and of which stream. */
struct question {
    uint64_t partition, need, mode, now_ns;
    struct span stream;
    const struct uuid *partition_key;
};

/* *ret_watermark: the answer shows all events below it, and none above. So a transaction is shown
 * whole or not at all: the watermark moves when all of its events are there. If one has just come
 * between the two looks, another try finds it whole. */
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
                                           .watermark = watermark};
    return true;
}

uint64_t shelf_reached(const struct shelf *shelf)
{
    return atomic_load_explicit(&shelf->head[HEAD_REACHED], memory_order_acquire);
}

/* Appends the event there, which must have this version. */
static bool copy_event(const struct shelf *shelf, uint64_t place, uint64_t version,
                       struct buf *events)
{
    struct shelf_event head;
    struct stored_event_head stored;
    read_words(shelf, place, &head, sizeof head);
    uint64_t room = shelf->events_bytes - (place & (shelf->events_bytes - 1));
    if (head.len < sizeof stored || head.len > shelf->events_bytes / EVENT_PART ||
        sizeof head + align_up(head.len, WORD) > room)
        return false;
    uint8_t *to = buf_reserve(events, align_up(head.len, WORD));
    read_words(shelf, place + sizeof head, to, align_up(head.len, WORD));
    memcpy(&stored, to, sizeof stored);
    events->len += head.len;
    return stored.version == version;
}

static void prefetch_back(const struct shelf *shelf, uint64_t end, uint64_t len)
{
    for (uint64_t at = 0; at < len; at += CACHE_LINE_BYTES)
        __builtin_prefetch(words_at(shelf, end - at));
}

void shelf_expect_name(const struct shelf *shelf, const struct msg_scan_stream_req *req)
{
    uint64_t tag;
    __builtin_prefetch(line_of(shelf, req->stream, &tag));
}

void shelf_expect_scan(const struct shelf *shelf, const struct msg_scan_stream_req *req)
{
    uint64_t tag, len = min_u64(req->count, GUESSED_EVENTS_MAX) * EVENT_BYTES;
    const _Atomic uint64_t *line = line_of(shelf, req->stream, &tag);
    for (unsigned i = 0; i < LINE_SLOTS; i++) {
        uint64_t slot = atomic_load_explicit(&line[i], memory_order_relaxed);
        if ((slot & 0xffff) == tag)
            prefetch_back(shelf, slot_place(slot) + sizeof(struct event_head), len);
    }
}

/* A stream that was shown at once lies in one piece, and its events are often alike. Each one tells
 * where the one before is: without this, the processor would wait for memory once for each. */
static void expect_events(const struct shelf *shelf, uint64_t place,
                          const struct shelf_event *newest, uint64_t count)
{
    uint64_t each = place - newest->previous;
    if (newest->previous != 0 && each <= EXPECTED_BYTES_MAX)
        prefetch_back(shelf, place + each, min_u64(count * each, EXPECTED_BYTES_MAX));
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
    uint64_t last = head.stored.version, low = req->reverse ? req->to : req->from;
    uint64_t high = min_u64(req->reverse ? req->from : req->to, last);
    *ret_reply =
        (struct msg_events_reply){.req_id = req->req_id, .next = req->from, .watermark = watermark};
    if (!req->reverse && low == last + 1 && req->to >= low)
        return true; /* nothing new */
    if (low > high || last - high >= SHELF_STRETCH_MAX ||
        (!req->reverse && high - low >= SHELF_STRETCH_MAX))
        return false;
    /* The places of the wanted events, from the newest one on. */
    uint64_t wanted = high - low + 1, found = 0;
    if (req->reverse)
        wanted = min_u64(wanted, min_u64(req->count, SHELF_STRETCH_MAX));
    expect_events(shelf, place, &head.shelf, wanted);
    for (uint64_t version = last; found < wanted; version--) {
        struct shelf_event event;
        if (!is_whole(shelf, place))
            return false;
        if (version <= high)
            places[found++] = place;
        read_words(shelf, place, &event, sizeof event);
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

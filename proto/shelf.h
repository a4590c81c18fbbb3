/* The read cache (*shelf*): the newest committed events of streams, in memory that a bucket's
 * process shares with netd. A hit needs no message, and wakes no process. After a miss, netd asks
 * the bucket.
 *
 * One process writes and any number read, without locks. Events lie in a ring, packed as in
 * messages. An event's *place* is its offset together with the lap, so places only grow. Each event
 * has the place of the previous one in its stream, and a hash table leads from a stream's name to
 * its newest event. The writer moves the *tail* past old events before it overwrites them. A reader
 * copies events, and then checks that the tail hasn't passed them, so the copies are intact.
 *
 * A stream enters the cache when its first event is committed, or when a query has read it to its
 * end. Each later commit adds to it. Pure: the caller provides the memory, whose content is never
 * trusted. */
#pragma once

#include "proto/messages.h"
#include "proto/stored_event.h"

struct shelf {
    _Atomic uint64_t *head;   /* the header: tail, level, `reached` and watermarks */
    _Atomic uint64_t *slots;  /* the hash table, in `lines` sets of 8 slots */
    _Atomic uint64_t *events; /* the ring */
    uint64_t lines, events_bytes;
    uint64_t mask; /* a place's bits that are its offset in the ring; the others count laps */
    uint32_t bucket_count, partitions;
    /* Only the writer uses the remaining fields. */
    uint64_t end;      /* where the next event goes */
    uint64_t limit;    /* the most bytes between the tail and the end */
    uint64_t returned; /* the memory before this place was returned to the system */
    uint64_t left_end; /* an earlier process may have left events from `end` up to this place */
    bool used;         /* a stream has been cached since shelf_clear */
    struct buf record; /* scratch space for packing an event */
};

/* The block cache gets half of cache.capacity_bytes, but at most this. */
#define BLOCK_CACHE_BYTES_MAX (128ull << 20)

/* The rest is for the shelves of all buckets. */
static inline uint64_t shelf_budget(uint64_t capacity_bytes)
{
    return capacity_bytes - min_u64(capacity_bytes / 2, BLOCK_CACHE_BYTES_MAX);
}

/* Returns the length of the largest shelf within `budget` bytes, or 0 if none fits. `partitions` is
 * the most that one bucket has, from slot_count_bound. */
size_t shelf_len(uint64_t budget, uint32_t partitions);
/* Returns the length of the header, which must survive a restart of the writer. The rest of the
 * memory may be zeroed while no writer runs. */
size_t shelf_head_len(uint32_t partitions);
/* `memory` is page-aligned, and holds zeros or what an earlier process has left. Returns false
 * unless `len` is a length that shelf_len returns. */
[[nodiscard]] bool shelf_open(struct shelf *shelf, void *memory, size_t len, uint32_t bucket_count,
                              uint32_t partition_count);
void shelf_release(struct shelf *shelf);

/* --- the writer --- */
/* Invalidates all that an earlier process has cached. A writer must call it first. */
void shelf_clear(struct shelf *shelf);
/* Sets the monotonic time until which the replica counts as in sync, so that readers may use the
 * cache. 0 disables reads. UINT64_MAX never expires, and is the only value that allows strong
 * reads. */
void shelf_set_level(struct shelf *shelf, uint64_t until_ns);
/* Limits the cache to what a shelf of length `bytes` holds. Older events are evicted at once. */
void shelf_set_limit(struct shelf *shelf, uint64_t bytes);
/* Returns up to `bytes` of unused memory: beyond the limit, or left by an earlier process. The
 * caller may zero it before the next write. The result is empty until a whole piece is unused. */
struct span shelf_take_unused(struct shelf *shelf, uint64_t bytes);
/* Returns how many bytes of the ring are in use. */
uint64_t shelf_bytes(const struct shelf *shelf);
/* The most events that one read gets from a shelf. */
#define SHELF_STRETCH_MAX 128u

/* Whether the stream is cached. If so, its next event must be passed to shelf_add. */
bool shelf_shows(const struct shelf *shelf, uint64_t partition, struct span stream);
/* Whether the stream is cached from `version` on, which is among its newest SHELF_STRETCH_MAX. */
bool shelf_has(const struct shelf *shelf, uint64_t partition, struct span stream, uint64_t version);
/* Caches a stream whose only event is this one. It is evicted if it outgrows SHELF_STRETCH_MAX, so
 * that a long stream which nobody reads doesn't push out all others. */
void shelf_begin(struct shelf *shelf, const struct rec_stored_event *event);
/* Adds the next event of a cached stream. With this event, versions below `first` are trimmed. */
void shelf_add(struct shelf *shelf, const struct rec_stored_event *event, uint64_t first);
/* Evicts a stream, as after a deletion in it, or when a prepared transaction writes to it. */
void shelf_hide(struct shelf *shelf, uint64_t partition, struct span stream);
/* Publishes the replica's `reached` (messages.def). Call it before events up to it are visible. */
void shelf_set_reached(struct shelf *shelf, uint64_t position);
/* Makes a partition's events with sequences below `watermark` visible. Call it after all events of
 * a transaction are added, so that readers see it atomically. */
void shelf_set_watermark(struct shelf *shelf, uint64_t partition, uint64_t watermark);
/* Stores one event of a stream that a query reads; readers find it only after shelf_show. Returns
 * its place, or 0 if it is too large. `previous` is the place of the event before it, or 0 if older
 * ones aren't cached. `key` is from stream_name_key, and `first` is as in shelf_add. */
uint64_t shelf_put(struct shelf *shelf, const struct rec_stored_event *event,
                   const struct uuid *key, uint64_t first, uint64_t previous);
/* Publishes the event at `place` as its stream's newest, unless it was evicted meanwhile. */
void shelf_show(struct shelf *shelf, uint64_t partition, struct span stream, uint64_t place);

/* --- readers: false is a miss, and the bucket must be asked --- */
/* Appends the events to `events`. The reply has a view into that buffer. */
bool shelf_scan(const struct shelf *shelf, const struct msg_scan_stream_req *req, uint64_t now_ns,
                struct buf *events, struct msg_events_reply *ret_reply);
bool shelf_version(const struct shelf *shelf, const struct msg_version_req *req, uint64_t now_ns,
                   struct msg_number_reply *ret_reply);
/* Called after a hit, returns at least the position of every event that the reply depends on. */
uint64_t shelf_reached(const struct shelf *shelf);
/* Prefetch for a coming shelf_scan. Call them in this order, with other work between: the first
 * fetches the stream's part of the hash table, and the second its newest event. */
void shelf_expect_name(const struct shelf *shelf, const struct msg_scan_stream_req *req);
void shelf_expect_scan(const struct shelf *shelf, const struct msg_scan_stream_req *req);

/* The read cache: the newest committed events of streams, in memory that a bucket's process shows
 * netd. Most reads then need no message, and wake nobody.
 *
 * One process writes, any number read, and nobody waits. Events stand in a ring, packed as they
 * travel, each with the place of the event before it in its stream. A table leads from a stream's
 * name to its newest event. Places only grow. Before the writer uses room again it moves `tail`
 * behind what stood there: a reader whose events are still behind the tail when it has copied them
 * has copied whole ones. What isn't found is asked of the bucket.
 *
 * A stream gets there when its first event is committed, or when a query has read it to its end.
 * Each later commit adds to it. Pure; the memory comes from outside, and what stands in it is never
 * trusted. */
#pragma once

#include "proto/messages.h"
#include "proto/stored_event.h"

struct shelf {
    _Atomic uint64_t *head;   /* struct shelf_head, in words */
    _Atomic uint64_t *slots;  /* the table */
    _Atomic uint64_t *events; /* the ring */
    uint64_t lines, events_bytes;
    uint64_t mask; /* a place's bits that are its offset in the ring; the others count laps */
    uint32_t bucket_count, partitions;
    /* The writer's: */
    uint64_t end;      /* where the next event goes */
    uint64_t limit;    /* the most bytes between the tail and the end */
    uint64_t returned; /* the memory before this place was given back */
    uint64_t left_end; /* from `end` up to this place, an earlier process may have left events */
    bool used;         /* something was shown */
    struct buf record; /* an event on its way */
};

/* The block cache gets half of cache.capacity_bytes, but at most this. */
#define BLOCK_CACHE_BYTES_MAX (128ull << 20)

/* The rest is for the shelves of all buckets. */
static inline uint64_t shelf_budget(uint64_t capacity_bytes)
{
    return capacity_bytes - min_u64(capacity_bytes / 2, BLOCK_CACHE_BYTES_MAX);
}

/* The length of the largest shelf within `budget`. 0: too little for one. partitions: of the
 * bucket. */
size_t shelf_len(uint64_t budget, uint32_t partitions);
/* Of its first bytes, which must outlast the writer: the rest may become zeros while none runs. */
size_t shelf_head_len(uint32_t partitions);
/* memory: page-aligned, of the length that shelf_len gave; zeros, or what an earlier process has
 * left. False: no shelf has this length. */
bool shelf_open(struct shelf *shelf, void *memory, size_t len, uint32_t bucket_count,
                uint32_t partition_count) MUST_CHECK;
void shelf_release(struct shelf *shelf);

/* --- the writer --- */
/* Forgets all that an earlier process has shown. */
void shelf_clear(struct shelf *shelf);
/* Until when what is shown may be answered, by the monotonic clock; 0: not now; UINT64_MAX: always,
 * and strong reads, too. */
void shelf_set_level(struct shelf *shelf, uint64_t until_ns);
/* From now on it keeps as many events as a shelf of this length. The oldest ones go at once. */
void shelf_set_limit(struct shelf *shelf, uint64_t bytes);
/* The next piece of memory beyond that limit, or of what an earlier process has left. It has at
 * most `bytes`, and may become zeros before the writer goes on. Empty: there isn't that much. */
struct span shelf_take_unused(struct shelf *shelf, uint64_t bytes);
/* Of the events that are there. */
uint64_t shelf_bytes(const struct shelf *shelf);
/* The most events of a stream that are answered from a shelf. */
#define SHELF_STRETCH_MAX 128u

/* This stream is there: its next event must be added. */
bool shelf_shows(const struct shelf *shelf, uint64_t partition, struct span stream);
/* It is there from this version on, which is among its newest SHELF_STRETCH_MAX. */
bool shelf_has(const struct shelf *shelf, uint64_t partition, struct span stream, uint64_t version);
/* A stream has no other event than this one. It leaves again if it outgrows SHELF_STRETCH_MAX, so
 * that a long stream which nobody reads doesn't push out all others. */
void shelf_begin(struct shelf *shelf, const struct rec_stored_event *event);
/* The next event of a stream that is shown. first: the versions below it are trimmed then. */
void shelf_add(struct shelf *shelf, const struct rec_stored_event *event, uint64_t first);
/* Events of this stream are deleted: it isn't there any more. */
void shelf_hide(struct shelf *shelf, uint64_t partition, struct span stream);
/* The replica's `reached` (messages.def), before the events up to it are answered. */
void shelf_set_reached(struct shelf *shelf, uint64_t position);
/* All events of a commit are there: from now on they are answered. */
void shelf_set_watermark(struct shelf *shelf, uint64_t partition, uint64_t watermark);
/* For a stream that was read, event by event: returns the place of this one, or 0. previous: that
 * of the event before it; 0: older ones aren't shown. key: as stream_name_key gives it. */
uint64_t shelf_put(struct shelf *shelf, const struct rec_stored_event *event,
                   const struct uuid *key, uint64_t first, uint64_t previous);
/* The event there is the newest of this stream. */
void shelf_show(struct shelf *shelf, uint64_t partition, struct span stream, uint64_t place);

/* --- readers: false where the bucket must be asked --- */
/* The events are appended to `events`, and the reply's are a view into it. */
bool shelf_scan(const struct shelf *shelf, const struct msg_scan_stream_req *req, uint64_t now_ns,
                struct buf *events, struct msg_events_reply *ret_reply);
bool shelf_version(const struct shelf *shelf, const struct msg_version_req *req, uint64_t now_ns,
                   struct msg_number_reply *ret_reply);
/* After one of these answers: at least the position of every event that it rests on. */
uint64_t shelf_reached(const struct shelf *shelf);
/* Hints, so that the processor fetches memory while it does other work: first what finds the
 * stream, then its newest events. */
void shelf_expect_name(const struct shelf *shelf, const struct msg_scan_stream_req *req);
void shelf_expect_scan(const struct shelf *shelf, const struct msg_scan_stream_req *req);

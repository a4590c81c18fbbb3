/* Questions to buckets: about a stream, a partition, or a bucket as a whole. Most commands have one
 * lookup; some ask many at once. A connection never sees less than it has seen before. */
#pragma once

#include "netd/commands/command.h"

/* --- what is asked --- */
/* Events of a stream or partition, `to` included; reverse: from above down to `to`. */
void lookup_events(struct lookup *lookup, const struct key *key, uint64_t from, uint64_t to,
                   bool reverse, uint64_t count);
/* A stream's last version, or a partition's last sequence: a number_reply. */
void lookup_last(struct lookup *lookup, const struct key *key);

/* --- one --- */
/* Asks, and calls `done` with the answer; again and again, if `done` wants that. */
void lookup_send(struct lookup *lookup, void (*done)(struct call *, const struct msg *));
/* The answer was cut at this watermark: later ones of this connection won't show less. */
void lookup_saw(const struct lookup *lookup, uint64_t watermark);
static inline struct lookup *lookup_of_call(struct call *call)
{
    return (struct lookup *)((char *)call - offsetof(struct lookup, call));
}

/* --- several --- */
#define LOOKUPS_MAX 10000u
/* False, and an error's text: one command may not ask so much. */
bool lookups_fit(uint32_t count, struct buf *error);
/* A lookup takes many times the memory of its key. So commands with more keys than this share a
 * bound until their buckets have answered, and none of them may begin while that is reached. */
#define LOOKUPS_NARROW_MAX     64u
#define LOOKUPS_WIDE_BYTES_MAX (32u << 20)
static inline bool lookups_have_room(const struct services *services)
{
    return services->wide_bytes < LOOKUPS_WIDE_BYTES_MAX;
}
/* The request's lookups are these from now on; one needs no memory of its own. */
struct lookup *lookups_new(struct request *request, uint32_t count);
/* Asks all of them, some at a time. done: NULL, or gets the answers of each and calls lookup_finish
 * after its last one. `answered` comes when all are finished. */
void lookups_send(struct request *request, void (*done)(struct call *, const struct msg *),
                  void (*answered)(struct request *request));
void lookup_finish(struct lookup *lookup);
/* Keeps an answer, but for its lists. */
void lookup_keep(struct lookup *lookup, const struct msg *reply);
/* By an answer to lookup_last: the position of the next event; how many events can be read. */
static inline uint64_t lookup_next(const struct lookup *lookup)
{
    const struct msg_number_reply *last = &lookup->answer.u.number_reply;
    return last->present ? last->value + 1 : last->first;
}
static inline uint64_t lookup_length(const struct lookup *lookup)
{
    return lookup_next(lookup) - lookup->answer.u.number_reply.first;
}
/* What wasn't asked yet isn't asked any more. */
void lookups_stop(struct request *request);
/* Each lookup->answer has the tag that was expected; else writes the first error. */
bool lookups_succeeded(struct request *request, enum msg_tag tag);
/* They aren't needed any more; lookups_done also ends the request. */
void lookups_end(struct request *request);
void lookups_done(struct request *request);
/* request->cancel of a request with lookups. */
void lookups_cancel(struct request *request);

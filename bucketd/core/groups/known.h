/* The events that have been read from the disk for one request about a consumer group, in which the
 * pure rules look them up. All of them are committed, so what is known stays true while the request
 * waits for further reads. */
#pragma once

#include "proto/groups.h"
#include "proto/key.h"

/* One event, or a run of numbers that has no event to deliver. */
struct known_event {
    struct group_place place;
    uint64_t end; /* the number after the event, or after the run */
    uint32_t tag; /* 0 where the key is a stream */
    uint32_t len; /* the length of the record; 0 for a run of deleted events, or of other keys' */
    size_t at;    /* the record's offset in `records` */
};

/* A zeroed one is empty. */
struct known {
    bool by_stream;     /* The owner copies this from the group's config. */
    struct buf events;  /* struct known_event, by place */
    struct buf records; /* packed stored_event */
    struct buf ends;    /* uint64_t for each part: the first number that isn't committed */
};

/* Events that a decision needs. */
struct wish {
    struct group_place from;
    uint64_t count;
    bool is_new; /* true: the next events that the key shows; false: these very pending events */
};

/* Takes the answer of a scan that began at `from`. */
void known_add(struct known *known, const struct key *key, struct group_place from,
               const struct msg_events_reply *reply);
/* Returns the event or run that covers `place`, or NULL if that hasn't been read. */
const struct known_event *known_find(const struct known *known, struct group_place place);
void known_release(struct known *known);

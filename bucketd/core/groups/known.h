/* The events that were read for one request. They are committed, so what is known of them stays
 * true while the request waits for the disk. */
#pragma once

#include "proto/groups.h"
#include "proto/key.h"

struct known_event {
    struct group_place place;
    uint64_t end; /* the number behind it, or behind all that it stands for */
    uint32_t tag; /* 0 where the key is a stream */
    uint32_t len; /* of its record; 0: for events that are deleted, or not of the key */
    size_t at;    /* in `records` */
};

/* Zeroed is empty. */
struct known {
    bool by_stream;     /* set before: as in group_config */
    struct buf events;  /* struct known_event, by place */
    struct buf records; /* packed stored_event */
    struct buf ends;    /* uint64_t for each part: no event from there on is committed */
};

/* Events that a decision needs. */
struct wish {
    struct group_place from;
    uint64_t count;
    bool is_new; /* the next ones that the key shows; else these very ones, which are pending */
};

/* Takes the answer of a scan that began at `from`. */
void known_add(struct known *known, const struct key *key, struct group_place from,
               const struct msg_events_reply *reply);
/* NULL: it wasn't read. */
const struct known_event *known_find(const struct known *known, struct group_place place);
void known_release(struct known *known);

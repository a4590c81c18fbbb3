/* *Changes* are the stored form of a leader's decisions about consumer groups, which every replica
 * applies. They are in GROUP entries, beside the events of a transaction, and in a segment's file
 * `groups`. Only changes.c knows the bytes.
 *
 * A change is one byte for its kind, followed by its fields. Numbers are varints, tokens and tags
 * have 4 bytes, and a text has its length before it.
 *
 * Four values are usually the same as in the previous change: the group, the partition, the holding
 * and the end of the delay. They begin as 0, and are stored only when they differ, each under a
 * kind of its own. Changes of one kind to events with consecutive numbers are stored as one run:
 *
 *   kind | how many, u8 | distance from the end of the last such run in this partition | tags */
#pragma once

#include "common/buf.h"
#include "common/limits.h"
#include "common/varint.h"
#include "proto/groups.h"

enum change_kind {
    CHANGE_CREATE = 1, /* the group: token, key, name */
    CHANGE_DESTROY,
    CHANGE_NAME,   /* holder, name: the consumer has this number from now on */
    CHANGE_FORGET, /* holder: the consumer goes, and its events are given back */
    CHANGE_NEXT,   /* place: the next event to look at */
    CHANGE_CLEAR,  /* place's partition: nothing is pending there */
    /* The following four concern one event. */
    CHANGE_ADD,  /* tag, holding: the event becomes pending, and the part's `next` follows it */
    CHANGE_WAIT, /* tag: like CHANGE_ADD, but the event waits, and nobody holds it */
    CHANGE_HOLD, /* holding: the pending event changes hands */
    CHANGE_DONE, /* The event is acknowledged. */
    /* The following concerns the whole group. */
    CHANGE_CONFIG, /* config */
    /* The following are the bucket's own records (records.h). */
    CHANGE_LINEAGE, /* histories */
    CHANGE_DIVIDED, /* divided_idx */
    CHANGE_PLAN,    /* plan */
    CHANGE_COPIED,  /* copied */
    CHANGE_AGES,    /* ages; changes.c stores it without a kind of its own */
};

static inline bool change_is_of_event(enum change_kind kind)
{
    return kind >= CHANGE_ADD && kind <= CHANGE_DONE;
}

static inline bool change_has_group(enum change_kind kind)
{
    return kind < CHANGE_LINEAGE;
}

static inline bool change_has_partition(enum change_kind kind)
{
    return kind >= CHANGE_NEXT && kind <= CHANGE_DONE;
}

enum holder { HOLDER_NOBODY, HOLDER_PARKED, HOLDER_FIRST /* and above: consumers */ };

/* The holder of a pending event, and how the event came there. */
struct holding {
    uint32_t holder;
    uint32_t token;      /* the token of the request that set this holding */
    uint64_t deliveries; /* 0 if the event was never delivered */
    uint64_t due_ms;     /* the Unix time at which its delay ends; 0 if it has none */
};

/* A delay is stored as two holdings with one token. The first has the delay's length in place of
 * `due_ms`, and the second replaces the first. A replica of a version that knows no lengths thus
 * reaches the same state. */
static inline bool holding_is_length(const struct holding *holding)
{
    return holding->due_ms > 0 && holding->due_ms <= GROUP_WAIT_MS_MAX;
}

struct change {
    enum change_kind kind;
    uint32_t group; /* the group's number in this bucket */
    struct group_place place;
    struct holding holding;
    uint32_t tag; /* see tags.h; 0 in the group of a stream */
    struct span key;
    union {
        struct span name;
        struct span config; /* one group_config */
        struct span histories, plan, ages;
        uint64_t divided_idx, copied;
    };
};

/* A writer of changes. A zeroed one is empty. */
struct changes {
    struct buf bytes;
    struct change shared; /* the values that the next change needn't repeat */
    uint8_t run_kind;     /* the kind of the last run, while further events may join it; else 0 */
    size_t run_at;        /* the offset of that run's count in `bytes` */
};

void changes_add(struct changes *changes, const struct change *change);
/* Empties the writer, but keeps some of its memory. */
void changes_clear(struct changes *changes);

/* When the record was written, the log had been committed up to this point for so long
 * (timers/ages.h). A list is in the order of the points. */
struct recorded_age {
    uint64_t point;
    uint32_t age_s;
};

void recorded_age_add(struct buf *list, struct recorded_age age);
/* Takes the first age off the list. Returns false if there is none, or it is malformed. */
bool recorded_age_next(struct span *list, struct recorded_age *ret_age);

struct change_reader {
    struct varint_reader at; /* at.bad is set if the bytes are malformed. */
    struct change change;    /* the last change that was read; its texts point into the bytes */
    struct holding holding;
    uint64_t run_end;
    uint8_t run_kind, run_left;
};

struct change_reader changes_read(struct span bytes);
/* Reads the next change into reader->change. Returns false at the end, or on malformed bytes. */
bool changes_next(struct change_reader *reader);

/* What was decided about consumer groups, as it is stored: in GROUP entries, beside the events of a
 * transaction, and in a segment's file `groups`. Only changes.c knows the bytes.
 *
 * Each change is a byte for its kind, then its fields. Numbers are varints, tokens and tags have 4
 * bytes, texts a length before them. What most changes share with the one before isn't stored: the
 * group, the partition, who holds the events, and until when they wait. Further kinds say when one
 * of these is another one; all begin as 0. Events with consecutive numbers are one change:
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
    /* Of one event: */
    CHANGE_ADD,  /* tag, holding: it was looked at, and is pending; the next one is behind it */
    CHANGE_WAIT, /* tag: the same, but it isn't given yet */
    CHANGE_HOLD, /* holding */
    CHANGE_DONE, /* it is acknowledged */
    /* Of the group: */
    CHANGE_CONFIG, /* config */
    /* Of no group: */
    CHANGE_LINEAGE, /* histories */
    CHANGE_DIVIDED, /* divided_idx */
    CHANGE_AGES,    /* ages; changes.c stores it without a kind of its own */
};

static inline bool change_is_of_event(enum change_kind kind)
{
    return kind >= CHANGE_ADD && kind <= CHANGE_DONE;
}

static inline bool change_has_partition(enum change_kind kind)
{
    return kind >= CHANGE_NEXT && kind <= CHANGE_DONE;
}

enum holder { HOLDER_NOBODY, HOLDER_PARKED, HOLDER_FIRST /* and above: consumers */ };

/* Who has a pending event. */
struct holding {
    uint32_t holder;
    uint32_t token;      /* of the request that made it so */
    uint64_t deliveries; /* 0: it was never given */
    uint64_t due_ms;     /* its delay ends at this Unix time; 0: it wasn't delayed */
};

/* A delay is stored as two holdings with one token. The first has its length in place of `due_ms`,
 * and the second replaces it. A replica that knows no lengths thus comes to the same state. */
static inline bool holding_is_length(const struct holding *holding)
{
    return holding->due_ms > 0 && holding->due_ms <= GROUP_WAIT_MS_MAX;
}

struct change {
    enum change_kind kind;
    uint32_t group; /* its number in this bucket */
    struct group_place place;
    struct holding holding;
    uint32_t tag; /* see tags.h; 0 in the group of a stream */
    struct span key;
    union {
        struct span name;
        struct span config;    /* one group_config */
        struct span histories; /* they extend the lineage (proto/lineage.h) */
        uint64_t divided_idx;  /* a division has renumbered this erasure (proto/receipts.h) */
        struct span ages;      /* a list of recorded_age, which replaces the last one */
    };
};

/* Zeroed is empty. */
struct changes {
    struct buf bytes;
    struct change shared; /* what the next one needn't say */
    uint8_t run_kind;     /* of the last one, where further events may join it; else 0 */
    size_t run_at;        /* its length */
};

void changes_add(struct changes *changes, const struct change *change);
/* Empties it; some memory is kept. */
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
    struct varint_reader at; /* at.bad: these aren't changes */
    struct change change;    /* the one that was read last; its texts are views */
    struct holding holding;
    uint64_t run_end;
    uint8_t run_kind, run_left;
};

struct change_reader changes_read(struct span bytes);
/* False: there is no further one. */
bool changes_next(struct change_reader *reader);

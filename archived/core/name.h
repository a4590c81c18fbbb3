/* The names in the folders of the archive (docs/internals/archive-format.md). They are all that
 * the planner knows of the archive. Pure. */
#pragma once

#include "common/bytes.h"

#define OBJECT_NAME_SIZE 160U /* with the NUL */

/* An object has the committed entries in (after, last], perhaps none. It never changes. */
struct object_name {
    uint64_t after, last;
    uint64_t after_chain, last_chain; /* behind these two entries; with a key, MACs of them */
    uint64_t number;                  /* above all that its writer knew of */
    uint64_t level;                   /* how often its entries have been merged */
    uint64_t position;   /* the log up to `last` is the bucket's part of this cut; 0: of none */
    uint64_t erased_idx; /* it has nothing that the entries up to this one erase */
    uint64_t size;       /* of the plain entries */
    uint64_t key_id;     /* 0: it isn't encrypted */
    uint64_t hash[2];    /* of the plain entries */
};

/* A listing showed no object with content that the entries up to erased_idx erase. */
struct marker_name {
    uint64_t erased_idx;
    uint64_t listed_ms; /* that listing began so long before the marker was written */
};

/* An object in the folder of a generation's members. */
struct members_name {
    uint64_t number; /* above all that its writer has listed; it comes first in the rank */
    uint64_t key_id;
    uint64_t random; /* keeps the objects of two writers apart */
};

void object_name_print(const struct object_name *name, char text[static OBJECT_NAME_SIZE]);
bool object_name_parse(const char *text, struct object_name *ret_name);
void marker_name_print(const struct marker_name *name, char text[static OBJECT_NAME_SIZE]);
bool marker_name_parse(const char *text, struct marker_name *ret_name);
void members_name_print(const struct members_name *name, char text[static OBJECT_NAME_SIZE]);
bool members_name_parse(const char *text, struct members_name *ret_name);

static inline bool object_is_empty(const struct object_name *name)
{
    return name->after == name->last;
}

/* Ranks are a total order. An object is deleted only in favour of higher ones, so the highest that
 * has an entry always survives, whatever several writers do. */
static inline bool object_outranks(const struct object_name *one, const struct object_name *other)
{
    return one->number != other->number ? one->number > other->number
                                        : memcmp(one, other, sizeof *one) > 0;
}

/* Another total order, whose highest object survives in the same way. */
static inline bool object_has_later_cut(const struct object_name *one,
                                        const struct object_name *other)
{
    if (one->position != other->position)
        return one->position > other->position;
    return one->last != other->last ? one->last > other->last : object_outranks(one, other);
}

/* Prints and parses the names of archived objects (docs/internals/archive-format.md). A name has
 * all the metadata that the planner needs, so it can plan from a listing without a download. An
 * object is *clean* up to an entry if it has nothing that the entries up to there erase. The
 * parsers return false for any text that the printers couldn't have written. Pure. */
#pragma once

#include "common/bytes.h"

#define OBJECT_NAME_SIZE 160U /* includes the NUL */

/* An object has the committed entries in (after, last], perhaps none. It never changes. */
struct object_name {
    uint64_t after, last;
    /* the log's hash chain at these two entries, or its MACs if there is a key */
    uint64_t after_chain, last_chain;
    uint64_t number; /* higher than any that its writer knew of; decides the rank */
    uint64_t level;  /* how often its entries have been merged */
    /* The *cut* at which the object ends, or 0. A cut is a position in the global order where a
     * restore can end, and the log up to `last` is this bucket's part of it. */
    uint64_t position;
    uint64_t erased_idx; /* The object has no content that the entries up to this one erase. */
    uint64_t size;       /* the bytes of the uncompressed entries */
    uint64_t key_id;     /* 0 if the object isn't encrypted */
    uint64_t hash[2];    /* the hash of the entries, or its MAC if there is a key */
};

/* A marker records that a listing showed no object with content that the entries up to erased_idx
 * erase. */
struct marker_name {
    uint64_t erased_idx;
    uint64_t listed_ms; /* the time from the start of that listing until the marker was written */
};

/* The name of an object with the cluster's membership list (archived/storage/members.h). */
struct members_name {
    uint64_t number; /* higher than any that its writer has listed; decides the rank */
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

/* Orders objects by their cuts. This order is total too, so the object with the latest cut survives
 * in the same way. */
static inline bool object_has_later_cut(const struct object_name *one,
                                        const struct object_name *other)
{
    if (one->position != other->position)
        return one->position > other->position;
    return one->last != other->last ? one->last > other->last : object_outranks(one, other);
}

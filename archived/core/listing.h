/* The objects of one bucket, in the order of their entries, and what is known of each. Pure. */
#pragma once

#include "archived/core/name.h"
#include "common/buf.h"

/* Whether an object's entries are those of the log at hand. */
enum owner { OWNER_UNKNOWN, OWNER_THIS_LOG, OWNER_FOREIGN };
/* Whether its bytes are, too. Compaction removes content from entries, but keeps their chain. */
enum content { CONTENT_UNKNOWN, CONTENT_SAME, CONTENT_DIFFERS };
/* Why a restore couldn't use an object. */
enum damage {
    DAMAGE_NONE,
    DAMAGE_MISSING,
    DAMAGE_CORRUPT,
    DAMAGE_COLD,
    DAMAGE_UNREADABLE, /* the storage refuses this one, but not others */
    DAMAGE_OTHER_KEY,
};

struct listed {
    struct object_name name;
    int64_t stored_ms; /* by the caller's clock, which may have begun later */
    uint64_t bytes;    /* in the storage */
    enum owner owner;
    enum content content;
    enum damage damage;
    bool is_cold;        /* by its storage class */
    bool awaits_scrub;   /* the pass at hand hasn't read it yet */
    uint64_t local_size; /* of the same entries in the log, where they differ */
    uint64_t clean_idx;  /* like name.erased_idx, but proven later */
    uint64_t usable_idx; /* a restore takes its entries up to this one */
    /* When the last try to delete it, or to read and upload its entries, failed. 0: it didn't. */
    int64_t delete_failed_ms, rewrite_failed_ms;
    uint64_t reach; /* the highest `last` of this object and all before it */
};

struct listed_marker {
    struct marker_name name;
    int64_t stored_ms;
};

/* Zeroed is empty. */
struct listing {
    struct buf objects; /* struct listed */
    struct buf markers; /* struct listed_marker */
};

static inline size_t listing_count(const struct listing *listing)
{
    return BUF_COUNT(struct listed, &listing->objects);
}

/* Valid until the next change. */
static inline struct listed *listing_at(const struct listing *listing, size_t i)
{
    return &BUF_ITEMS(struct listed, &listing->objects)[i];
}

/* The erasures up to this entry concern nothing in the object. An entry erases only what stands
 * before it. */
static inline uint64_t listed_clean_idx(const struct listed *object)
{
    const struct object_name *name = &object->name;
    if (object_is_empty(name))
        return UINT64_MAX;
    return max_u64(name->after, max_u64(name->erased_idx, object->clean_idx));
}

/* The object was stored before the listing for which the marker was written. */
static inline bool marker_has_seen(const struct listed_marker *marker, const struct listed *object,
                                   uint64_t in_flight_ms_max)
{
    return object->stored_ms <
           marker->stored_ms - (int64_t)(marker->name.listed_ms + in_flight_ms_max);
}

void listing_release(struct listing *listing);
/* Adds what the storage has listed, and ignores names of other things. listing_sort follows.
 * Returns the new object, or NULL. */
struct listed *listing_collect(struct listing *listing, const char *text, uint64_t bytes,
                               int64_t stored_ms);
void listing_sort(struct listing *listing);
void listing_insert(struct listing *listing, const struct listed *object);
/* NULL: it isn't listed. */
struct listed *listing_find(const struct listing *listing, const struct object_name *name);
void listing_remove(struct listing *listing, const struct object_name *name);

void listing_check_invariants(const struct listing *listing);

/* The size of all objects in the storage. */
uint64_t listing_bytes(const struct listing *listing);
/* No object before this place has an entry behind idx. */
size_t listing_first_reaching(const struct listing *listing, uint64_t idx);
/* The first place with an object that begins at idx or behind it. */
size_t listing_first_from(const struct listing *listing, uint64_t idx);
/* Where a restore takes the entries behind idx from: the highest object that has the next one, up
 * to *ret_last. NULL: none has it. */
const struct listed *listing_choose(const struct listing *listing, uint64_t idx,
                                    uint64_t *ret_last);
/* The entries up to this one are all there, in objects that aren't foreign. */
uint64_t listing_gapless_idx(const struct listing *listing);
/* The object with the latest cut that ends at or before idx and isn't foreign. NULL: none has one.
 */
const struct listed *listing_latest_cut(const struct listing *listing, uint64_t idx);

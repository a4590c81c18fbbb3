/* The in-memory list of one bucket's archived objects, for the planner and for restores. Pure.
 *
 * Objects may overlap. They are sorted by `after`, then by `last`, then by rank, so binary searches
 * find those that have an entry. name.h explains ranks, cuts and markers. A *foreign* object
 * belongs to another log. */
#pragma once

#include "archived/core/name.h"
#include "common/buf.h"

/* Whether an object's entries are those of the log at hand. */
enum owner { OWNER_UNKNOWN, OWNER_THIS_LOG, OWNER_FOREIGN };
/* Whether an object's bytes are the log's too. Compaction removes content from entries, but keeps
 * their chain. */
enum content { CONTENT_UNKNOWN, CONTENT_SAME, CONTENT_DIFFERS };
/* Why a restore couldn't use an object. */
enum damage {
    DAMAGE_NONE,
    DAMAGE_MISSING,
    DAMAGE_CORRUPT,
    DAMAGE_COLD,
    DAMAGE_UNREADABLE, /* The storage refuses this object, but not others. */
    DAMAGE_OTHER_KEY,
};

struct listed {
    struct object_name name;
    int64_t stored_ms; /* upload time on the caller's clock; may be negative */
    uint64_t bytes;    /* the size in the storage */
    enum owner owner;
    enum content content;
    enum damage damage;
    bool is_cold;        /* The storage class doesn't allow reading at once. */
    bool awaits_scrub;   /* The scrub's current pass hasn't read the object yet. */
    uint64_t local_size; /* the size of the same entries in the log, if the content differs */
    uint64_t clean_idx;  /* like name.erased_idx, but proven later */
    uint64_t usable_idx; /* A restore takes the object's entries up to this one. */
    /* When the last try to delete the object, or to read and upload its entries, failed; else 0. */
    int64_t delete_failed_ms, rewrite_failed_ms;
    uint64_t reach; /* the highest `last` of this object and all before it */
};

struct listed_marker {
    struct marker_name name;
    int64_t stored_ms;
};

/* A zeroed listing is empty. */
struct listing {
    struct buf objects; /* struct listed */
    struct buf markers; /* struct listed_marker */
};

static inline size_t listing_count(const struct listing *listing)
{
    return BUF_COUNT(struct listed, &listing->objects);
}

/* The pointer is valid until the listing changes. */
static inline struct listed *listing_at(const struct listing *listing, size_t i)
{
    return &BUF_ITEMS(struct listed, &listing->objects)[i];
}

/* Returns the entry up to which the object is clean (name.h). That is at least `after`, because an
 * entry erases only earlier ones. */
static inline uint64_t listed_clean_idx(const struct listed *object)
{
    const struct object_name *name = &object->name;
    if (object_is_empty(name))
        return UINT64_MAX;
    return max_u64(name->after, max_u64(name->erased_idx, object->clean_idx));
}

/* Whether the object was stored before the listing for which the marker was written. */
static inline bool marker_has_seen(const struct listed_marker *marker, const struct listed *object,
                                   uint64_t in_flight_ms_max)
{
    return object->stored_ms <
           marker->stored_ms - (int64_t)(marker->name.listed_ms + in_flight_ms_max);
}

void listing_release(struct listing *listing);
/* Adds an object or a marker that the storage has listed, and ignores other names. Returns the new
 * object, or NULL. Call listing_sort afterwards. */
struct listed *listing_collect(struct listing *listing, const char *text, uint64_t bytes,
                               int64_t stored_ms);
void listing_sort(struct listing *listing);
void listing_insert(struct listing *listing, const struct listed *object);
/* Returns NULL if the object isn't listed. */
struct listed *listing_find(const struct listing *listing, const struct object_name *name);
void listing_remove(struct listing *listing, const struct object_name *name);

void listing_check_invariants(const struct listing *listing);

/* Returns the size of all objects in the storage. */
uint64_t listing_bytes(const struct listing *listing);
/* Returns the index of the first object that has an entry after idx. */
size_t listing_first_reaching(const struct listing *listing, uint64_t idx);
/* Returns the index of the first object whose `after` is at least idx. */
size_t listing_first_from(const struct listing *listing, uint64_t idx);
/* Returns the object from which a restore takes the entries after idx, up to *ret_last. That is the
 * object of highest rank that has the next entry, or NULL if none has it. */
const struct listed *listing_choose(const struct listing *listing, uint64_t idx,
                                    uint64_t *ret_last);
/* Returns the entry up to which usable objects that aren't foreign have all entries. */
uint64_t listing_gapless_idx(const struct listing *listing);
/* Returns the object with the latest cut that ends at or before idx and isn't foreign, or NULL. */
const struct listed *listing_latest_cut(const struct listing *listing, uint64_t idx);

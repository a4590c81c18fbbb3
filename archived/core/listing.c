/* The list of objects is an interval index in a sorted array. Two bisections bound the objects that
 * may overlap a range of entries: one by `reach` finds the first, and one by `after` the end.
 * Objects seldom overlap, so few others lie between them. Markers are kept unsorted.
 *
 * Invariants, which hold except between listing_collect and listing_sort:
 * 1. Objects ascend by `after`, then by `last`, then by rank.
 * 2. An object's `reach` is the highest `last` up to and including it, so reaches never fall. */
#include "archived/core/listing.h"

#include <stdlib.h>

#include "common/assert.h"

static int compare(const void *one, const void *other);
static size_t place_of(const struct listing *listing, const struct object_name *name);
static void find_reaches(struct listing *listing, size_t from);

void listing_release(struct listing *listing)
{
    buf_release(&listing->objects);
    buf_release(&listing->markers);
}

struct listed *listing_collect(struct listing *listing, const char *text, uint64_t bytes,
                               int64_t stored_ms)
{
    struct listed object = {.stored_ms = stored_ms, .bytes = bytes};
    struct listed_marker marker = {.stored_ms = stored_ms};
    if (marker_name_parse(text, &marker.name))
        BUF_PUSH(struct listed_marker, &listing->markers, marker);
    if (!object_name_parse(text, &object.name))
        return NULL;
    object.usable_idx = object.name.last;
    BUF_PUSH(struct listed, &listing->objects, object);
    return listing_at(listing, listing_count(listing) - 1);
}

void listing_sort(struct listing *listing)
{
    if (listing_count(listing) > 1)
        qsort(listing->objects.ptr, listing_count(listing), sizeof(struct listed), compare);
    find_reaches(listing, 0);
}

void listing_insert(struct listing *listing, const struct listed *object)
{
    const size_t place = place_of(listing, &object->name);
    const size_t later = listing_count(listing) - place;
    buf_extend(&listing->objects, sizeof *object);
    memmove(listing_at(listing, place) + 1, listing_at(listing, place), later * sizeof *object);
    *listing_at(listing, place) = *object;
    find_reaches(listing, place);
}

struct listed *listing_find(const struct listing *listing, const struct object_name *name)
{
    const size_t place = place_of(listing, name);
    const bool is_there = place < listing_count(listing) &&
                          memcmp(&listing_at(listing, place)->name, name, sizeof *name) == 0;
    return is_there ? listing_at(listing, place) : NULL;
}

void listing_remove(struct listing *listing, const struct object_name *name)
{
    struct listed *object = listing_find(listing, name);
    if (object == NULL)
        return;
    const size_t place = (size_t)(object - listing_at(listing, 0));
    listing->objects.len -= sizeof *object;
    memmove(object, object + 1, (listing_count(listing) - place) * sizeof *object);
    find_reaches(listing, place);
}

void listing_check_invariants(const struct listing *listing)
{
    uint64_t reach = 0;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        reach = max_u64(reach, object->name.last);
        ASSERT(object->reach == reach && object->name.after <= object->name.last);
        ASSERT(i == 0 || compare(listing_at(listing, i - 1), object) <= 0);
    }
}

uint64_t listing_bytes(const struct listing *listing)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < listing_count(listing); i++)
        bytes += listing_at(listing, i)->bytes;
    return bytes;
}

size_t listing_first_reaching(const struct listing *listing, uint64_t idx)
{
    size_t low = 0;
    size_t high = listing_count(listing);
    while (low < high) {
        const size_t middle = low + ((high - low) / 2);
        if (listing_at(listing, middle)->reach > idx)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

size_t listing_first_from(const struct listing *listing, uint64_t idx)
{
    return place_of(listing, &(struct object_name){.after = idx});
}

/* The objects that have the entry after idx come first, and the highest of them wins. A higher one
 * that begins later only shortens the range. */
const struct listed *listing_choose(const struct listing *listing, uint64_t idx, uint64_t *ret_last)
{
    const struct listed *best = NULL;
    for (size_t i = listing_first_reaching(listing, idx); i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        const struct object_name *name = &object->name;
        if (name->after > idx && (best == NULL || name->after >= *ret_last))
            break;
        if (object->owner == OWNER_FOREIGN || object->usable_idx <= max_u64(idx, name->after) ||
            (best != NULL && !object_outranks(name, &best->name)))
            continue;
        if (name->after <= idx)
            best = object;
        *ret_last = name->after <= idx ? object->usable_idx : name->after;
    }
    return best;
}

uint64_t listing_gapless_idx(const struct listing *listing)
{
    uint64_t idx = 0;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        if (object->name.after <= idx && object->owner != OWNER_FOREIGN)
            idx = max_u64(idx, object->usable_idx);
    }
    return idx;
}

const struct listed *listing_latest_cut(const struct listing *listing, uint64_t idx)
{
    const struct listed *latest = NULL;
    for (size_t i = 0; i < listing_count(listing); i++) {
        const struct listed *object = listing_at(listing, i);
        const struct object_name *name = &object->name;
        if (name->position != 0 && name->last <= min_u64(idx, object->usable_idx) &&
            object->owner != OWNER_FOREIGN &&
            (latest == NULL || object_has_later_cut(name, &latest->name)))
            latest = object;
    }
    return latest;
}

/* Compares two names. A struct listed begins with its name, so it can be passed too. */
static int compare(const void *one, const void *other)
{
    const struct object_name *a = one;
    const struct object_name *b = other;
    if (a->after != b->after)
        return a->after < b->after ? -1 : 1;
    if (a->last != b->last)
        return a->last < b->last ? -1 : 1;
    return (int)object_outranks(a, b) - (int)object_outranks(b, a);
}

static size_t place_of(const struct listing *listing, const struct object_name *name)
{
    size_t low = 0;
    size_t high = listing_count(listing);
    while (low < high) {
        const size_t middle = low + ((high - low) / 2);
        if (compare(listing_at(listing, middle), name) >= 0)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

static void find_reaches(struct listing *listing, size_t from)
{
    uint64_t reach = from > 0 ? listing_at(listing, from - 1)->reach : 0;
    for (size_t i = from; i < listing_count(listing); i++) {
        struct listed *object = listing_at(listing, i);
        object->reach = reach = max_u64(reach, object->name.last);
    }
}

/* The damaged stretches of a segment's file, and the events that its index has in them. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/index/index.h"

/* Zeroed is empty. */
struct unreadable {
    struct buf stretches, events, terms; /* all ascending by position */
    struct buf names;
};

/* A stretch of the old file, and where it begins in the new one. */
struct moved {
    uint64_t from, to, new_from;
};

void unreadable_release(struct unreadable *unreadable);
/* Behind all that were added. */
void unreadable_add(struct unreadable *unreadable, uint64_t from, uint64_t to);
/* Looks up the events of all stretches. whole: how many the index must have elsewhere; else
 * ERR_CORRUPT, because it isn't this file's. */
enum err unreadable_name(struct unreadable *unreadable, struct index *index,
                         const struct wal_config *config, uint64_t whole) MUST_CHECK;

/* In the bytes of a stretch, overwrites the events that are planned. Their ids stay. */
void unreadable_erase(const struct unreadable *unreadable, const struct erasures *plan,
                      struct moved place, uint8_t *bytes);
/* Adds the events of a stretch to the new index, so that reading them fails as it did. They keep
 * their terms unless they are planned. ERR_CORRUPT: an id is lost. Without it, a retry of that
 * append would be stored again. */
enum err unreadable_index(const struct unreadable *unreadable, const struct erasures *plan,
                          struct index *old, struct span bytes, struct moved place,
                          struct index *index) MUST_CHECK;

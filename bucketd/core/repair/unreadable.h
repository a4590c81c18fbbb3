/* The corrupt stretches of a segment's file, and the events that the segment's index places in
 * them. The compaction of such a file (corrupt_compaction.h) zeroes the content of those that are
 * deleted, and puts all of them into the new index, so that reading them still fails as corrupt. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/index/index.h"

/* A zeroed one is empty. */
struct unreadable {
    struct buf stretches, events, terms; /* all ascending by position */
    struct buf names;
};

/* A stretch of the old file, and where it begins in the new one. */
struct moved {
    uint64_t from, to, new_from;
};

void unreadable_release(struct unreadable *unreadable);
/* Adds a damaged stretch, which must lie after all earlier ones. */
void unreadable_add(struct unreadable *unreadable, uint64_t from, uint64_t to);
/* Looks up the events of all stretches in the index. `whole` is how many events the index must have
 * outside the stretches. Any other count means that the index isn't this file's: ERR_CORRUPT. */
enum err unreadable_name(struct unreadable *unreadable, struct index *index,
                         const struct wal_config *config, uint64_t whole);

/* Overwrites the planned events in `bytes`, a copy of one stretch, with zeros. Their ids stay. */
void unreadable_erase(const struct unreadable *unreadable, const struct erasures *plan,
                      struct moved place, uint8_t *bytes);
/* Adds the events of a stretch to the new index, so that reading them fails as it did before. They
 * keep their terms unless they are planned. Returns ERR_CORRUPT if an event's id can't be
 * recovered, because without the id a retry of its append would be stored again. */
enum err unreadable_index(const struct unreadable *unreadable, const struct erasures *plan,
                          struct index *old, struct span bytes, struct moved place,
                          struct index *index);

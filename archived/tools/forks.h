/* Forks: a bucket has objects of two histories if two stores have written to one generation.
 *
 * The log's hash chain identifies a history up to an entry. Each name has the chain at both
 * boundaries of its object. So a bucket has one history if and only if every boundary lies on the
 * log that its objects make up. Two tests follow from that:
 *
 * 1. Without a download: two boundaries at the same entry have different chains. A name hides its
 *    chains under its key, so this compares only names with the same key.
 * 2. While entries are read: the chain after an entry differs from that of a boundary there. This
 *    also finds forks whose objects never end at the same entry.
 *
 * A restore refuses a fork, unless `--end` selects one history (forks_select). */
#pragma once

#include "archived/tools/archive.h"

/* The boundaries of all objects that aren't foreign, and a cursor that moves with a reader. */
struct boundaries {
    struct buf points; /* struct boundary, by entry and key */
    size_t next;       /* the first one that the reader hasn't passed */
};

/* Replaces what it had. Zeroed is valid for this and for boundaries_release. */
void boundaries_collect(struct boundaries *boundaries, const struct listing *listing);
void boundaries_release(struct boundaries *boundaries);
/* The reader's next entry is this one. */
void boundaries_seek(struct boundaries *boundaries, uint64_t idx);
/* Test 2, for each entry in turn. False: an object of another history begins or ends here. */
bool boundaries_match(struct boundaries *boundaries, const struct archive_key *keys,
                      const struct wal_point *point);

/* Test 1. */
bool forks_show_in_names(const struct listing *listing);
/* Lists on stderr where the bucket's histories end. */
void forks_print_tips(const struct archive *archive, uint32_t bucket);
/* Applies `--end`, a list of chains with commas between. Each is the tip of a history in some
 * bucket, whose other objects become foreign. False: a message went to stderr. */
bool forks_select(struct archive *archive, struct span list);
/* Repeats that for a bucket that has been listed again, in the thread of that storage. */
bool forks_select_again(const struct archive *archive, struct storage *storage, uint32_t bucket);

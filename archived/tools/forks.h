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

/* Replaces *boundaries by those of the listing. A zeroed struct may be filled or released. */
void boundaries_collect(struct boundaries *boundaries, const struct listing *listing);
void boundaries_release(struct boundaries *boundaries);
/* Moves the cursor, so that entry idx is the next to be matched. */
void boundaries_seek(struct boundaries *boundaries, uint64_t idx);
/* Applies test 2 to the next entry; none may be skipped without a seek. Returns false if an object
 * of another history begins or ends there. */
bool boundaries_match(struct boundaries *boundaries, const struct archive_key *keys,
                      const struct wal_point *point);

/* Applies test 1, and returns true if it finds a fork. */
bool forks_show_in_names(const struct listing *listing);
/* Lists on stderr where the bucket's histories end. */
void forks_print_tips(const struct archive *archive, uint32_t bucket);
/* Applies `--end`, a comma-separated list of chains. Each is the tip of a history in some bucket,
 * whose other objects become OWNER_FOREIGN. Prints the reason to stderr if it returns false. */
bool forks_select(struct archive *archive, struct span list);
/* Repeats the selection for a bucket that has been listed again. `storage` is the calling
 * thread's. */
bool forks_select_again(const struct archive *archive, struct storage *storage, uint32_t bucket);

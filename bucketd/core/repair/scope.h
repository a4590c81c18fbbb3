/* The segments that a round of compaction must plan. A plan looks up every stream of its segment,
 * so planning all of them would make each round as costly as the whole log is long.
 *
 * The scope has all segments from some number on, and those before it that hold a version which was
 * deleted since the last round:
 *   1. After a start, nobody remembers which streams were trimmed. The streams in the indexes of
 *      the newer segments tell, because a trim is indexed in the segment that has its entry.
 *   2. Each stream with a deletion is followed back through the segments, as far as its oldest
 *      deleted version.
 *
 * A scope may be too large, but never too small. With too many streams, a corrupt segment or any
 * error, it is the whole log. */
#pragma once

#include "bucketd/core/deletion/deletions.h"
#include "bucketd/core/index/catalog.h"

/* Zeroed is the whole log. */
struct scope {
    uint64_t from;    /* the segments from this one on are in it */
    struct buf marks; /* a byte for each one before; 1: it is in it, too */

    struct touched touched;
    struct stream_cursor cursor; /* of step 1, which ends before the segment ... */
    uint64_t unlisted_end;       /* ... with this number */
    size_t at;                   /* of step 2: the stream at hand in `touched` ... */
    uint64_t before;             /* ... is looked for before this segment */
};

/* Takes *touched, and leaves it empty. */
void scope_begin(struct scope *scope, struct touched *touched, uint64_t from);
/* Asks for step 1, up to this segment. */
void scope_find_trims(struct scope *scope, uint64_t end);
void scope_release(struct scope *scope);

bool scope_is_known(const struct scope *scope);
/* Makes one lookup, in an attempt of the pager. The only error is ERR_AGAIN. */
enum err scope_step(struct scope *scope, struct segments *segments) MUST_CHECK;
/* The scope must be known. */
bool scope_has(const struct scope *scope, uint64_t segment);

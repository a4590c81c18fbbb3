/* The scope of a pass of compaction: the segments that the pass must plan. A plan looks up every
 * stream of its segment, so planning all segments would make a pass's cost grow with the log.
 *
 * The scope has all segments from some number on, and those before it that hold a version which was
 * deleted since the last pass. It is found in two steps:
 * 1. After a start, nobody remembers which streams were trimmed. The indexes of the newer segments
 *    tell, because a trim is indexed in the segment that has its entry.
 * 2. Each stream with a deletion is followed back through the segments, as far as its oldest
 *    deleted version.
 *
 * A scope may be too large, but never too small. With too many streams, a corrupt segment or any
 * error, it is the whole log. */
#pragma once

#include "bucketd/core/deletion/deletions.h"
#include "bucketd/core/index/catalog.h"

/* A zeroed scope is the whole log. */
struct scope {
    uint64_t from;    /* All segments from this one on are in the scope. */
    struct buf marks; /* a byte for each earlier segment; 1 if that is in the scope too */

    struct touched touched;
    struct stream_cursor cursor; /* where step 1 stands */
    uint64_t unlisted_end;       /* Step 1 ends before this segment. */
    size_t at;                   /* where step 2 stands in `touched` */
    uint64_t before;             /* Step 2 looks for its current stream before this segment. */
};

/* Takes *touched, and leaves it empty. */
void scope_begin(struct scope *scope, struct touched *touched, uint64_t from);
/* Asks for step 1, over the segments before `end`. */
void scope_find_trims(struct scope *scope, uint64_t end);
void scope_release(struct scope *scope);

bool scope_is_known(const struct scope *scope);
/* Makes one lookup, in an attempt of the pager. The only error is ERR_AGAIN. */
enum err scope_step(struct scope *scope, struct segments *segments);
/* The scope must be known. */
bool scope_has(const struct scope *scope, uint64_t segment);

/* The layout of the file segments/erased (erased.h). Numbers are little-endian.
 *
 *   +--------------------+ 0
 *   | erased_header      |  see log/format.h
 *   | u64[]              |  by slot: the first version of `$deletions` that may still wait
 *   +--------------------+  Version 0.6.0 and those before it write and read only this far.
 *   | erased_evidence    |
 *   | u64[]              |  by slot: the fingerprint of the event before that version, or 0
 *   | erased_edition[]   |  ascending by segment
 *   +--------------------+ */
#pragma once

#include <stdint.h>

struct erased_evidence {
    uint32_t crc;   /* covers the whole file with this field 0 */
    uint32_t stamp; /* see struct erased, also for the next fields */
    uint64_t heritage, heritage_idx;
};
_Static_assert(sizeof(struct erased_evidence) == 24, "fixed layout");

/* The edition of a segment whose header couldn't be read. It matches no file. */
#define EDITION_UNREAD UINT64_MAX

/* A segment that was rewritten. Either edition lacks all content that the file calls erased. */
struct erased_edition {
    uint64_t segment;
    uint64_t edition; /* the one that the pass has left */
    uint64_t next;    /* the one that a later pass is about to put in its place, or the same */
};
_Static_assert(sizeof(struct erased_edition) == 24, "fixed layout");

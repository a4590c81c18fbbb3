/* Validates and splits the tags of an event, or of a query's item. They are one comma-separated
 * string, which is empty if there are none. A tag is 1 to TAG_LEN_MAX bytes of UTF-8, without
 * control characters or a space at either end. Pure. */
#pragma once

#include "common/buf.h"
#include "common/bytes.h"
#include "common/limits.h"

/* The length of the longest valid string of tags. */
#define EVENT_TAGS_BYTES_MAX (EVENT_TAGS_MAX * (TAG_LEN_MAX + 1) - 1)

/* Whether each tag is valid, and there are at most EVENT_TAGS_MAX. If so it counts them; otherwise
 * it appends to `why`, unless that is NULL, which tag is wrong and what to do. */
bool event_tags_check(struct span tags, uint32_t *ret_count, struct buf *why);
/* Takes the first tag off `rest`; false if none is left. */
bool event_tags_next(struct span *rest, struct span *ret_tag);
bool event_tags_have(struct span tags, struct span tag);

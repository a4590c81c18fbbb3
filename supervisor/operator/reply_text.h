/* Replies as redis-cli prints them. */
#pragma once

#include "common/buf.h"

/* For people: types, numbers, quotes. reply: one that is whole. */
void reply_print(struct span reply, struct buf *out);
/* For programs: values alone, each in a line. */
void reply_print_raw(struct span reply, struct buf *out);
/* One line of JSON. */
void reply_print_json(struct span reply, struct buf *out);

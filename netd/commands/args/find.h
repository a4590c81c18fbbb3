/* The grammar of EFIND, ESTREAMS and ENAMES, as args.h has the others. Pure.
 *
 * A cursor tells where the search stands in each bucket, with `-` between them: `7.120` is before
 * sequence 120 of partition 7, and nothing stands for a bucket that is done. `0` begins. */
#pragma once

#include "netd/commands/args.h"

struct find_args {
    struct span cursor; /* empty: it is 0 */
    struct span text;
    struct buf filter; /* filter_word records; the caller releases it, after an error, too */
    uint64_t since_ms, until_ms, count;
    struct event_form form; /* the connection's form, unless FIELDS is given */
};

/* A search's place in one bucket, with the fields of find_req. */
struct find_place {
    uint64_t partition, need;
};

bool args_find(struct args *args, enum find_what what, uint32_t bucket_count,
               uint32_t partition_count, struct find_args *find);
/* Takes the next bucket's place off a cursor. Returns false if it is malformed. */
bool find_cursor_next(struct span *cursor, struct find_place *ret_place);
/* Adds the next bucket's place. */
void find_cursor_add(struct buf *cursor, uint32_t bucket, struct find_place place);

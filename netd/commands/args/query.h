/* The grammar of EQUERY and EUNLESS (docs/guides/tags.md). Pure, and with the conventions of
 * args.h.
 *
 *   key    {text}, or a UUID
 *   query  [MATCH pattern ...] [item [OR item ...]]
 *   item   EVENT n name ..., TAGS a,b, or both
 *
 * A command's options stand before or behind the query. */
#pragma once

#include "netd/commands/args.h"

/* The counts that QUERY_WORDS_MAX limits. A query without items counts as one item. */
struct query_size {
    uint32_t items, tags, names;
};

struct query_args {
    struct uuid key;
    struct span spelling; /* the key as the client wrote it */
    uint32_t partition;
    /* filter_word records, the FILTER_KEY first. The caller releases it, after an error, too. */
    struct buf filter;
};

struct equery_args {
    struct query_args query;
    struct deciding_args deciding;
    bool reverse;
    uint64_t position; /* the value of AFTER or BEFORE; POSITION_MAX for + */
    uint64_t count;
    bool block;
    uint64_t block_ms;
    struct event_form form; /* the caller's form, unless FIELDS is given */
};

struct eunless_args {
    struct query_args query;
    uint64_t after;
};

/* All arguments behind the command's name. The results are zeroed by the caller. */
bool args_equery(struct args *args, uint32_t partition_count, struct equery_args *equery);
/* Parses a query without a key, which may be empty, and adds it to the filter. */
bool args_query(struct args *args, struct buf *filter);
/* `size` counts the transaction's earlier conditions, and this one is added to it. */
bool args_eunless(struct args *args, uint32_t partition_count, struct query_size *size,
                  struct eunless_args *eunless);

/* Fuzzes the argument parsers of ECOMMIT, EERASE and a projection's ESCAN. Each must either consume
 * all arguments and give a result within its limits, or give an error text, never both. The first
 * byte chooses the parser: 'e' for EERASE, 'p' for ESCAN, and any other for ECOMMIT. The rest are
 * its arguments, separated by blanks.
 *
 * ECOMMIT appends events atomically if all its guards hold, and each event or guard is one clause.
 * UNLESS is a guard with a query, and ACK one that acknowledges an event of a consumer group.
 * EERASE erases versions of a stream, or all of it. A projection's ESCAN resumes at a
 * checkpoint. */
#include "common/assert.h"
#include "common/limits.h"
#include "netd/commands/args/commit.h"
#include "netd/commands/args/deletion.h"
#include "proto/filter.h"

#define ARGS_MAX        256U
#define PARTITION_COUNT 32U

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len);

static void check_clause(const struct commit_clause *clause)
{
    struct filter *filter;
    ASSERT(clause->key.partition < PARTITION_COUNT || clause->kind == CLAUSE_ACK);
    if (clause->kind == CLAUSE_EVENT) {
        ASSERT(clause->event.stream.len >= 1 && clause->event.stream.len <= STREAM_ID_LEN_MAX);
        ASSERT(clause->event.name.len <= EVENT_NAME_LEN_MAX);
        /* An event may have a due time or a delay, but not both. */
        ASSERT((~clause->event.given & (OPTION_DUE | OPTION_DELAY)) != 0);
    } else if (clause->kind == CLAUSE_UNLESS) {
        ASSERT(filter_new(buf_span(&clause->unless.condition.query.filter), &filter) == ERR_OK);
        filter_free(filter);
    }
}

static bool parse_commit(struct args *args)
{
    struct commit_parser parser = {.partition_count = PARTITION_COUNT};
    bool is_parsed = args_commit_head(args, &parser);
    for (uint32_t clauses = 1; is_parsed && args->left > 0; clauses++) {
        struct commit_clause clause;
        const uint32_t before = args->left;
        is_parsed = args_commit_clause(args, &parser, &clause);
        if (!is_parsed)
            break;
        ASSERT(args->left < before && parser.guards + parser.events == clauses);
        check_clause(&clause);
    }
    ASSERT(!is_parsed || parser.request_id.len > 0);
    buf_release(&parser.filter);
    return is_parsed;
}

static bool parse_erase(struct args *args)
{
    struct buf versions = {0};
    struct rec_deletion_ask ask;
    const bool is_parsed = args_eerase(args, &versions, &ask);
    ASSERT(!is_parsed || (ask.number > 0 && (ask.kind == DELETION_STREAM) == (versions.len == 0)));
    buf_release(&versions);
    return is_parsed;
}

static bool parse_projection(struct args *args)
{
    struct scan_args scan = {.is_ordered = true};
    const bool is_parsed = args_scan_options(args, false, &scan);
    ASSERT(!is_parsed || (scan.projecting.checkpoint.position <= POSITION_MAX &&
                          scan.projecting.reader.len <= READER_NAME_LEN_MAX));
    buf_release(&scan.filter);
    return is_parsed;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    if (len == 0)
        return 0;
    struct resp_arg list[ARGS_MAX];
    struct buf error = {0};
    struct args args = {.at = list, .error = &error};
    for (size_t at = 1; at < len && args.left < ARGS_MAX;) {
        const uint8_t *blank = memchr(bytes + at, ' ', len - at);
        const size_t size = blank != NULL ? (size_t)(blank - bytes) - at : len - at;
        list[args.left++] = (struct resp_arg){span_of(bytes + at, size), RESP_STRING, "string"};
        at += size + 1;
    }
    const bool is_parsed = bytes[0] == 'e'   ? parse_erase(&args)
                           : bytes[0] == 'p' ? parse_projection(&args)
                                             : parse_commit(&args);
    ASSERT(is_parsed ? args.left == 0 && error.len == 0 : error.len > 0);
    buf_release(&error);
    return 0;
}

/* The grammar of ECOMMIT (docs/reference/commits.md). Pure, and with the conventions of args.h.
 *
 *   head    REQUEST id [COMPAT] [COMMAND scope id]
 *   clause  EXPECT stream empty|N  |  INTACT stream token  |  UNLESS n argument ... [TOKEN token] |
 *           ACK key group ticket  |  EVENT stream type payload [option value ...]
 *
 * Clauses may come in any order. All but EVENT are guards, and are numbered from 0. */
#pragma once

#include "netd/commands/args/query.h"

/* A version and a token for as many streams as a connection may watch. */
#define COMMIT_GUARDS_MAX 20000U

enum clause_kind { CLAUSE_EXPECT, CLAUSE_INTACT, CLAUSE_UNLESS, CLAUSE_ACK, CLAUSE_EVENT };

struct commit_clause {
    enum clause_kind kind;
    struct key key; /* a stream, ACK's group key, or only UNLESS's partition */
    union {
        struct rec_guard guard; /* EXPECT, INTACT */
        struct {
            struct eunless_args condition; /* the filter is valid until the next clause */
            bool has_token;
            uint64_t token;
        } unless;
        struct {
            struct span group;
            struct rec_group_ticket ticket;
        } ack;
        struct append_args event;
    };
};

/* The caller zeroes the struct, and sets partition_count. */
struct commit_parser {
    uint32_t partition_count;
    struct span request_id;
    bool is_compat;
    struct key scope;
    struct span command_id; /* empty: there is no COMMAND */

    uint32_t guards, events; /* the clauses parsed so far */
    struct query_size size;
    /* cached, because most clauses name one stream, whose key costs a SHA-1 */
    struct key last_stream;
    struct buf filter; /* the caller releases it, after an error, too */
};

bool args_commit_head(struct args *args, struct commit_parser *parser);
/* Parses the next clause; arguments must be left. An error begins with the clause and its
 * number. */
bool args_commit_clause(struct args *args, struct commit_parser *parser,
                        struct commit_clause *ret_clause);
/* Puts "EVENT 2: " or "guard 0 (EXPECT): " before an error's text. */
void commit_name_clause(struct buf *error, enum clause_kind kind, uint32_t number);

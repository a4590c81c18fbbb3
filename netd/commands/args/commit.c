/* Parses ECOMMIT: first its head, and then one clause at a time. A guard's `length` is the version
 * plus 1 for EXPECT, and the token's watermark for INTACT. */
#include "netd/commands/args/commit.h"

#include "netd/commands/args/groups.h"

static const char keywords[][8] = {[CLAUSE_EXPECT] = "EXPECT",
                                   [CLAUSE_INTACT] = "INTACT",
                                   [CLAUSE_UNLESS] = "UNLESS",
                                   [CLAUSE_ACK] = "ACK",
                                   [CLAUSE_EVENT] = "EVENT"};

static bool parse_clause(struct args *args, struct commit_parser *parser,
                         struct commit_clause *clause);
static bool parse_stream(struct args *args, struct commit_parser *parser, struct key *ret_key);
static bool parse_version(struct args *args, struct rec_guard *guard);
static bool parse_unless(struct args *args, struct commit_parser *parser,
                         struct commit_clause *clause);

bool args_commit_head(struct args *args, struct commit_parser *parser)
{
    if (!args_take_word(args, "REQUEST"))
        return args_unexpected(args, "REQUEST and an id of this request, such as a UUID");
    if (!args_token(args, "the id of REQUEST", 1, &parser->request_id))
        return false;
    parser->is_compat = args_take_word(args, "COMPAT");
    if (!args_take_word(args, "COMMAND"))
        return true;
    if (parse_stream(args, parser, &parser->scope))
        return args_token(args, "the id of COMMAND", 1, &parser->command_id);
    buf_printf(args->error, " (the scope of COMMAND)");
    return false;
}

bool args_commit_clause(struct args *args, struct commit_parser *parser,
                        struct commit_clause *ret_clause)
{
    unsigned kind = 0;
    while (kind <= CLAUSE_EVENT && !args_take_word(args, keywords[kind]))
        kind++;
    if (kind > CLAUSE_EVENT)
        return args_unexpected(args, "EXPECT, INTACT, UNLESS, ACK, or EVENT stream type payload "
                                     "[METADATA b] [TAGS a,b] [TIMESTAMP ms] [DUE ms | DELAY ms]");
    ret_clause->kind = (enum clause_kind)kind;
    const uint32_t number = kind == CLAUSE_EVENT ? parser->events++ : parser->guards++;
    if (parse_clause(args, parser, ret_clause))
        return true;
    commit_name_clause(args->error, ret_clause->kind, number);
    return false;
}

void commit_name_clause(struct buf *error, enum clause_kind kind, uint32_t number)
{
    struct buf text = *error;
    *error = (struct buf){0};
    if (kind == CLAUSE_EVENT)
        buf_printf(error, "EVENT %u: ", number);
    else
        buf_printf(error, "guard %u (%s): ", number, keywords[kind]);
    buf_append_span(error, buf_span(&text));
    buf_release(&text);
}

static bool parse_clause(struct args *args, struct commit_parser *parser,
                         struct commit_clause *clause)
{
    struct key *key = &clause->key;
    if (clause->kind == CLAUSE_UNLESS)
        return parse_unless(args, parser, clause);
    if (clause->kind == CLAUSE_ACK)
        return (args->left >= 3 || args_fail(args, "expected a key, a group and a ticket")) &&
               args_group_key(args, parser->partition_count, key) &&
               args_group_name(args, &clause->ack.group) &&
               args_ticket(args, key, &clause->ack.ticket) &&
               (clause->ack.ticket.partition < parser->partition_count ||
                args_fail(args, "the ticket is of another store"));
    if (!parse_stream(args, parser, key))
        return false;
    if (clause->kind == CLAUSE_EVENT) {
        clause->event = (struct append_args){.stream = key->name,
                                             .partition_key = key->partition_key,
                                             .key_in_name = key->name.len != key->text.len};
        return args_commit_event(args, &clause->event);
    }
    clause->guard = (struct rec_guard){.stream = key->name, .kind = GUARD_INTACT};
    return clause->kind == CLAUSE_EXPECT
               ? parse_version(args, &clause->guard)
               : args_state_token(args, key->partition, &clause->guard.length);
}

/* Parses a stream's name. If it repeats the previous one, that result is reused. */
static bool parse_stream(struct args *args, struct commit_parser *parser, struct key *ret_key)
{
    struct key *last = &parser->last_stream;
    if (args->left > 0 && last->text.len > 0 && span_equal(args->at->value, last->text)) {
        args->at++;
        args->left--;
    } else if (!args_appended_key(args, parser->partition_count, last)) {
        return false;
    }
    if (last->kind != KEY_STREAM || last->name.ptr[0] == '$')
        return args_fail(args, "names that begin with $ are reserved: expected a stream");
    *ret_key = *last;
    return true;
}

static bool parse_version(struct args *args, struct rec_guard *guard)
{
    uint64_t version = 0;
    guard->kind = args_take_word(args, "EMPTY") ? GUARD_EMPTY : GUARD_VERSION;
    if (guard->kind == GUARD_VERSION &&
        !args_u64(args, "empty, or the stream's last version", &version))
        return false;
    guard->length = version + 1;
    return version < DELETION_TIME_SURE ||
           args_fail(args,
                     "no stream has so many events: expected a version, not a position or a time");
}

static bool parse_unless(struct args *args, struct commit_parser *parser,
                         struct commit_clause *clause)
{
    uint64_t count;
    if (!args_u64(args, "the number of arguments of the condition", &count))
        return false;
    if (count > args->left) {
        buf_printf(args->error, "expected %lu arguments, but only %u follow", count, args->left);
        return false;
    }
    struct eunless_args *condition = &clause->unless.condition;
    struct args own = *args;
    own.left = (uint32_t)count;
    args->at += count;
    args->left -= own.left;
    parser->filter.len = 0;
    *condition = (struct eunless_args){.query.filter = parser->filter};
    const bool parsed = args_eunless(&own, parser->partition_count, &parser->size, condition);
    parser->filter = condition->query.filter;
    clause->key = (struct key){.kind = KEY_PARTITION, .partition = condition->query.partition};
    clause->unless.has_token = args_take_word(args, "TOKEN");
    return parsed && (!clause->unless.has_token ||
                      args_state_token(args, clause->key.partition, &clause->unless.token));
}

/* Turns an ECOMMIT's clauses into the appends, guards and conditions of an EXEC, and decides
 * whether it may begin.
 *
 * Each event's id follows from the REQUEST id, so a repeated request is stored once. With COMMAND,
 * the first event in the scope's partition key gets an id that follows from the command instead, so
 * that no other request can commit the same command. */
#include <stdlib.h>
#include <xxhash.h>

#include "common/assert.h"
#include "common/name_hash.h"
#include "netd/commands/append.h"
#include "netd/commands/commit/commit.h"
#include "netd/commands/policy.h"
#include "proto/request_ids.h"

/* No IDEMPOTENCY_KEY gets this index, so none has the id of a command. */
#define COMMAND_INDEX UINT32_MAX
/* EVENT stream type payload */
#define EVENT_ARGUMENTS_MIN 4U

struct build {
    struct commit *commit;
    struct commit_parser parser;
    struct args *args;
    bool lacks_record; /* there is a command, and no event has recorded it yet */
    bool has_conditions;
    /* The partition key of all acknowledged events. Nil: there are several, or a group spans
     * streams, so that only the bucket can tell. */
    struct uuid acked_key;
};

static void take_command(struct build *build);
static enum handled add_clause(struct build *build);
static enum handled add_event(struct build *build, struct append_args *event);
static void note_acked_key(struct build *build, const struct key *group_key);
static bool is_complete(const struct build *build);
static bool add_conditions(struct build *build, struct args clauses);
static enum handled admit(struct commit *commit);
static enum handled take_turn(const struct build *build);
static size_t key_count(const struct exec *exec);
static uint64_t key_hash(const struct exec *exec, size_t index);

enum handled commit_build(struct commit *commit, struct args *args)
{
    struct exec *exec = &commit->exec;
    struct build build = {.commit = commit,
                          .parser.partition_count =
                              exec->request->services->config->partition.count,
                          .args = args};
    if (!args_commit_head(args, &build.parser))
        return HANDLED_FAILED;
    exec->appends = malloc((1 + (args->left / EVENT_ARGUMENTS_MIN)) * sizeof *exec->appends);
    ASSERT(exec->appends != NULL);
    memcpy(commit->request_id, build.parser.request_id.ptr, build.parser.request_id.len);
    exec->request_id = span_of(commit->request_id, build.parser.request_id.len);
    if (build.parser.command_id.len > 0)
        take_command(&build);
    const struct args clauses = *args;
    enum handled handled = HANDLED_PASSED;
    while (args->left > 0 && handled == HANDLED_PASSED)
        handled = add_clause(&build);
    buf_release(&build.parser.filter);
    if (handled == HANDLED_PASSED &&
        (!is_complete(&build) || (build.has_conditions && !add_conditions(&build, clauses))))
        return HANDLED_FAILED;
    if (handled == HANDLED_PASSED)
        handled = admit(commit);
    return handled == HANDLED_PASSED ? take_turn(&build) : handled;
}

void commit_release_keys(struct commit *commit)
{
    struct replies *replies = commit->exec.request->replies;
    for (size_t i = 0; replies != NULL && i < BUF_COUNT(struct hash_entry, &commit->keys); i++)
        hash_index_remove(&replies->commit_keys, BUF_ITEMS(struct hash_entry, &commit->keys) + i);
    buf_release(&commit->keys);
}

/* A command's *scope* is a stream, within which its id is unique. The guard fails if a request with
 * another hash, kept in the guard's `length`, has stored the command's event id. */
static void take_command(struct build *build)
{
    const struct commit_parser *parser = &build->parser;
    const struct key *scope = &parser->scope;
    build->lacks_record = true;
    build->commit->scope_key = scope->partition_key;
    build->commit->command = (struct rec_guard){
        .kind = GUARD_COMMAND,
        .event_id = uuid_of_token(&scope->partition_key, scope->name, span_str(""),
                                  parser->command_id, COMMAND_INDEX)};
}

static enum handled add_clause(struct build *build)
{
    struct commit *commit = build->commit;
    struct commit_clause clause;
    if (!args_commit_clause(build->args, &build->parser, &clause))
        return HANDLED_FAILED;
    if (clause.kind == CLAUSE_EVENT)
        return add_event(build, &clause.event);
    const uint32_t label = build->parser.guards;
    commit->ack_count += clause.kind == CLAUSE_ACK;
    if (label > COMMIT_GUARDS_MAX || commit->ack_count > GROUP_EVENTS_MAX) {
        buf_printf(build->args->error, "too many guards: expected at most %u, and %u of them ACK",
                   COMMIT_GUARDS_MAX, GROUP_EVENTS_MAX);
        return HANDLED_TOO_BIG;
    }
    BUF_PUSH(struct commit_guard, &commit->guards,
             ((struct commit_guard){clause.kind, clause.key.partition}));
    if (clause.kind == CLAUSE_UNLESS) {
        build->has_conditions = true;
    } else if (clause.kind == CLAUSE_ACK) {
        clause.ack.ticket.label = label;
        note_acked_key(build, &clause.key);
        group_acks_add_ticket(&commit->exec.acks, &clause.key, clause.ack.group,
                              &clause.ack.ticket);
    } else {
        clause.guard.label = label;
        exec_add_guard(&commit->exec, &clause.key.partition_key, &clause.guard);
    }
    return HANDLED_PASSED;
}

static enum handled add_event(struct build *build, struct append_args *event)
{
    struct commit *commit = build->commit;
    struct exec *exec = &commit->exec;
    const struct span request_id = build->parser.request_id;
    const uint32_t number = exec->append_count;
    struct uuid other_id;
    event->given |= OPTION_EVENT_ID;
    if (build->lacks_record && uuid_equal(&event->partition_key, &commit->scope_key)) {
        build->lacks_record = false;
        commit->command.length = max_u64(XXH3_64bits(request_id.ptr, request_id.len), 1);
        event->event_id = commit->command.event_id;
        event->command.request_hash = commit->command.length;
    } else {
        const struct request_stream of = {request_id, &event->partition_key, event->stream};
        event->event_id = request_ids_event(&of, number);
        /* Older clients store the same event by IDEMPOTENCY_KEY, which gives another id. The bucket
         * then takes either id for a duplicate. */
        if (build->parser.is_compat && request_ids_older_event(&of, number, &other_id))
            event->other_id = span_of(other_id.bytes, sizeof other_id);
    }
    const bool had_deferred = policy_has_deferred(exec->request);
    exec_append_begin(exec, exec->request->command);
    const enum handled handled = append_add(exec->request, event, build->args->error);
    exec_append_end(exec);
    event->other_id = (struct span){0};
    if (handled != HANDLED_PASSED)
        commit_name_clause(build->args->error, CLAUSE_EVENT, number);
    else if (!had_deferred && policy_has_deferred(exec->request))
        commit_name_clause(&exec->request->note, CLAUSE_EVENT, number);
    return handled;
}

static void note_acked_key(struct build *build, const struct key *group_key)
{
    const bool is_only_key =
        group_key->kind == KEY_STREAM &&
        (build->commit->ack_count == 1 || uuid_equal(&build->acked_key, &group_key->partition_key));
    build->acked_key = is_only_key ? group_key->partition_key : (struct uuid){{0}};
}

static bool is_complete(const struct build *build)
{
    const struct commit_parser *parser = &build->parser;
    struct args *args = build->args;
    if (parser->events > 0 && build->lacks_record) {
        buf_printf(args->error, "no EVENT can record the COMMAND: expected one in its scope ");
        text_quote(args->error, parser->scope.text);
        return args_fail(args, ", or in a stream with the same partition key");
    }
    if (parser->events == 0 && build->commit->ack_count > 1)
        return args_fail(args,
                         "without an EVENT, expected at most one ACK: XACK takes many tickets");
    return parser->events + parser->guards + parser->command_id.len > 0 ||
           args_fail(args,
                     "there is nothing to store or check: expected an EVENT, a guard or a COMMAND");
}

/* Adds the UNLESS clauses in a second pass, since the check of a condition's key needs all
 * events. */
static bool add_conditions(struct build *build, struct args clauses)
{
    struct exec *exec = &build->commit->exec;
    struct commit_parser parser = {.partition_count = build->parser.partition_count};
    const struct uuid written = exec_written_key(exec);
    struct commit_clause clause;
    bool is_right = true;
    while (is_right && clauses.left > 0 && args_commit_clause(&clauses, &parser, &clause)) {
        if (clause.kind != CLAUSE_UNLESS)
            continue;
        const struct eunless_args *condition = &clause.unless.condition;
        is_right = exec_add_condition(exec, &clauses, condition, &written, parser.guards);
        /* The token is from the client's read. This guard fails if events of the key have been
         * erased since, which the condition alone wouldn't notice. */
        if (clause.unless.has_token)
            exec_add_guard(exec, &condition->query.key,
                           &(struct rec_guard){.stream = span_str("*"),
                                               .kind = GUARD_KEY_INTACT,
                                               .length = clause.unless.token,
                                               .label = parser.guards});
    }
    if (!is_right)
        commit_name_clause(clauses.error, CLAUSE_UNLESS, parser.guards - 1);
    buf_release(&parser.filter);
    return is_right;
}

/* Checks the appends, and plans the transaction. */
static enum handled admit(struct commit *commit)
{
    struct exec *exec = &commit->exec;
    struct request *request = exec->request;
    const enum handled handled = exec->append_count > 0 ? append_check(request) : HANDLED_PASSED;
    if (handled != HANDLED_PASSED)
        return handled;
    group_acks_pack(&exec->acks);
    return exec_member_count(exec) > 0 ? exec_appends_plan(exec) : HANDLED_PASSED;
}

/* Returns HANDLED_STALL if an earlier write of the connection must end first, which then wakes the
 * connection. `deciding` counts the connection's ECOMMITs in flight, so the first test asks whether
 * any other append is. */
static enum handled take_turn(const struct build *build)
{
    struct commit *commit = build->commit;
    const struct exec *exec = &commit->exec;
    struct request *request = exec->request;
    struct replies *replies = request->replies;
    const bool may_take_two_phases =
        exec->append_count > 0 &&
        (exec->keys.list.len > 0 ||
         (commit->ack_count > 0 && !uuid_equal(&build->acked_key, &request->append.partition_key)));
    const bool has_steps = may_take_two_phases || exec->append_count == 0 || build->has_conditions;
    /* The 1 is this request, which is in flight already, but isn't marked as deciding yet. */
    const uint32_t earlier = replies->in_flight[CLASS_APPEND] - 1;
    const bool follows_only_commits = earlier <= replies->deciding[CLASS_APPEND];
    if (has_steps && !follows_only_commits)
        return HANDLED_STALL;
    for (size_t i = 0; replies->commit_keys.count > 0 && i < key_count(exec); i++) {
        if (hash_index_first(&replies->commit_keys, key_hash(exec, i)) != NULL)
            return HANDLED_STALL;
    }
    if (!has_steps && (earlier == 0 || !follows_only_commits))
        return HANDLED_PASSED;
    request_mark_steps(request);
    /* The commit gets a writer id of its own. A bucket's wait queue keeps each writer's requests in
     * order, which could make one transaction wait for another that waits for its keys. And where
     * callers share a connection, one locked key would hold up the keys of all later commits. */
    request->append.writer =
        (has_steps ? load_u64(services_random(request->services, sizeof(uint64_t)))
                   : name_hash_id(append_writer(request), &request->append.partition_key)) |
        1;
    if (!may_take_two_phases)
        return HANDLED_PASSED;
    if (replies->commit_keys.count == 0)
        replies->commit_keys.seed = request->append.writer;
    (void)buf_extend(&commit->keys, key_count(exec) * sizeof(struct hash_entry));
    for (size_t i = 0; i < key_count(exec); i++)
        hash_index_add(&replies->commit_keys, BUF_ITEMS(struct hash_entry, &commit->keys) + i,
                       key_hash(exec, i));
    return HANDLED_PASSED;
}

/* Counts the partition keys that the commit writes or guards. A commit that fits into one log entry
 * has no list of them. */
static size_t key_count(const struct exec *exec)
{
    const size_t listed = BUF_COUNT(struct rec_prepared_key, &exec->keys.list);
    return listed > 0 ? listed : exec->append_count > 0;
}

static uint64_t key_hash(const struct exec *exec, size_t index)
{
    const struct uuid *key =
        exec->keys.list.len > 0
            ? &BUF_ITEMS(struct rec_prepared_key, &exec->keys.list)[index].partition_key
            : &exec->request->append.partition_key;
    return name_hash_id(0, key);
}

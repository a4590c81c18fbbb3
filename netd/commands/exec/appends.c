/* Stores the appends of a transaction, for EXEC and ECOMMIT: as one entry if they have one
 * partition key, and otherwise by two-phase commit. Either way all guards and conditions must hold,
 * and the events that XACK names must be pending.
 *
 * 1. exec_appends_prepare runs the queued appends' handlers, which only collect their events in the
 *    request.
 * 2. exec_appends_send submits them. The outcome goes to exec->go_on, or to exec->on_failure.
 * 3. exec_appends_answer then writes one command's reply at a time.
 *
 * A bucket reports a failed guard or condition as ERR_CHANGED, which EXEC answers as a conflict. */
#include <stdlib.h>

#include "common/assert.h"
#include "netd/commands/append.h"
#include "netd/commands/exec/exec.h"
#include "netd/commands/policy.h"

static enum handled prepare_append(struct exec *exec, const struct queued *queued,
                                   struct buf *error);
static enum handled prepare_acks(struct exec *exec, struct buf *error);
static enum handled admit_keys(struct exec *exec);
static void on_appended(struct request *request, const struct msg *reply);
static void fall_back(struct request *request);
static void submit(struct exec *exec);
static void on_outcome(void *ctx, const struct transaction_outcome *outcome);
static bool take_parts(struct exec *exec, const struct msg_append_reply *parts);
static uint64_t event_among_all(const struct exec *exec, const struct msg_fail_reply *failure);
static void succeed(struct exec *exec, bool is_new);
static void fail(struct exec *exec, const struct msg *reply);

/* Returns 0 unless the transaction takes two phases: only then are its keys packed. */
static uint32_t key_count(const struct exec *exec)
{
    return (uint32_t)BUF_COUNT(struct rec_prepared_key, &exec->keys.list);
}

static uint32_t partition_of_key(const struct exec *exec, const struct uuid *key)
{
    return uuid_hash(key) % exec->request->services->config->partition.count;
}

enum handled exec_appends_prepare(struct exec *exec, struct buf *error)
{
    struct request *request = exec->request;
    enum handled handled = HANDLED_PASSED;
    exec->appends = calloc(exec->transaction.count + 1, sizeof *exec->appends);
    ASSERT(exec->appends != NULL);
    exec->on_failure = fail;
    watch_add_guards(exec);
    for (const struct queued *queued = exec->transaction.first;
         queued != NULL && handled == HANDLED_PASSED; queued = queued->next) {
        if (queued->command->class == CLASS_APPEND)
            handled = prepare_append(exec, queued, error);
    }
    if (handled == HANDLED_PASSED)
        handled = policy_check_queued(request, &exec->transaction, error);
    if (handled == HANDLED_PASSED)
        handled = exec_conditions_prepare(exec, error);
    if (handled != HANDLED_PASSED || exec->append_count == 0)
        return handled;
    handled = append_check(request);
    if (handled == HANDLED_PASSED)
        handled = prepare_acks(exec, error);
    return handled == HANDLED_PASSED ? exec_appends_plan(exec) : handled;
}

/* The command's exec_append keeps the flags of the earlier commands until exec_append_end. */
void exec_append_begin(struct exec *exec, const struct command *command)
{
    struct request *request = exec->request;
    struct request_append *all = &request->append;
    exec->appends[exec->append_count] = (struct exec_append){
        .command = command,
        .given_id = all->given_id,
        .given_key = all->given_key,
        .first = all->event_count,
        .events_at = request->bytes.len,
        .trims_at = request->trims.len,
    };
    all->given_id = all->given_key = false;
}

void exec_append_end(struct exec *exec)
{
    struct request *request = exec->request;
    struct request_append *all = &request->append;
    struct exec_append *append = &exec->appends[exec->append_count++];
    const struct exec_append before = *append;
    append->partition_key = all->partition_key;
    append->given_id = all->given_id;
    append->given_key = all->given_key;
    append->count = all->event_count - append->first;
    append->events_end = request->bytes.len;
    append->trims_end = request->trims.len;
    append->write = all->write;
    all->given_id |= before.given_id;
    all->given_key |= before.given_key;
}

/* One entry needs appends, a single partition key, and all acknowledged events in its partition. */
enum handled exec_appends_plan(struct exec *exec)
{
    if (exec->append_count == 0 || !exec_has_one_key(exec) ||
        !group_acks_are_in(&exec->acks, exec->request->append.partition))
        return admit_keys(exec);
    return HANDLED_PASSED;
}

static enum handled prepare_append(struct exec *exec, const struct queued *queued,
                                   struct buf *error)
{
    struct args args = {.at = queued->args + 1, .left = queued->count - 1, .error = error};
    exec_append_begin(exec, queued->command);
    const enum handled handled = command_handle(queued->command, exec->request, &args);
    exec_append_end(exec);
    return handled;
}

static enum handled prepare_acks(struct exec *exec, struct buf *error)
{
    for (const struct queued *queued = exec->next; queued != NULL; queued = queued->next) {
        if ((queued->command->flags & COMMAND_ACKS) == 0)
            continue;
        struct args args = {.at = queued->args + 1, .left = queued->count - 1, .error = error};
        enum handled handled = group_acks_add(&exec->acks, exec->request->services, &args);
        if (handled != HANDLED_PASSED)
            return handled;
    }
    group_acks_pack(&exec->acks);
    return HANDLED_PASSED;
}

/* Checks that the transaction may take two phases, as append_check does for one entry. */
static enum handled admit_keys(struct exec *exec)
{
    struct request *request = exec->request;
    struct services *services = request->services;
    if (key_count(exec) == 0)
        exec_keys_pack(exec);
    request->append.several_keys = key_count(exec) > 1;
    if (key_count(exec) > TRANSACTION_KEYS_MAX) {
        buf_printf(&services->error,
                   "the transaction writes or watches %u partition keys: expected at most %u. "
                   "Nothing was stored: split it, or send the commands without MULTI",
                   key_count(exec), TRANSACTION_KEYS_MAX);
        request_error(request, "MAXSIZE", buf_span(&services->error));
        return HANDLED_DONE;
    }
    const struct rec_prepared_key *keys = BUF_ITEMS(struct rec_prepared_key, &exec->keys.list);
    bool has_room = coordinator_has_room(services->coordinator);
    for (uint32_t i = 0; has_room && i < key_count(exec); i++)
        has_room = append_has_room(services, partition_of_key(exec, &keys[i].partition_key));
    if (has_room)
        return HANDLED_PASSED;
    clients_stall(services->clients, request->replies->client);
    return HANDLED_STALL;
}

void exec_appends_send(struct exec *exec)
{
    struct span guards = buf_span(&exec->guard_records);
    if (key_count(exec) > 0)
        submit(exec);
    else
        append_send(exec->request,
                    &(struct append_demands){.guards = guards,
                                             .conditions = buf_span(&exec->condition_records),
                                             .acks = buf_span(&exec->acks.packed),
                                             .request_id = exec->request_id},
                    on_appended);
}

/* --- one entry --- */

static void on_appended(struct request *request, const struct msg *reply)
{
    struct exec *exec = request->exec;
    const struct msg_append_reply *stored = &reply->u.append_reply;
    if (reply->tag == TAG_append_reply && stored->count == request->append.event_count) {
        for (uint32_t i = 0; i < exec->append_count; i++)
            exec->appends[i].first_sequence = stored->first_sequence + exec->appends[i].first;
        buf_append_span(&exec->appended, stored->events);
        succeed(exec, !stored->duplicate);
    } else if (reply->tag == TAG_fail_reply && reply->u.fail_reply.error == ERR_CROSSSLOT) {
        fall_back(request);
    } else {
        exec->on_failure(exec, reply);
    }
}

/* Repeats the transaction in two phases. An acknowledged event has another key than the appends,
 * which only its bucket could tell. */
static void fall_back(struct request *request)
{
    struct exec *exec = request->exec;
    buf_clear(&request->services->error, 4096);
    const enum handled handled = admit_keys(exec);
    if (handled == HANDLED_PASSED)
        submit(exec);
    else if (handled == HANDLED_STALL)
        request->resume = fall_back;
    else
        exec->go_on(exec, EXEC_FAILED);
}

/* --- two phases --- */

static bool is_unwanted(void *ctx)
{
    const struct replies *replies = ((const struct exec *)ctx)->request->replies;
    return replies == NULL || replies->client->has_left;
}

static void submit(struct exec *exec)
{
    struct request *request = exec->request;
    struct services *services = request->services;
    request->writing = true;
    (void)coordinator_submit(
        services->coordinator,
        &(struct transaction_request){
            .keys = BUF_ITEMS(struct rec_prepared_key, &exec->keys.list),
            .key_count = key_count(exec),
            .acks = buf_span(&exec->acks.packed),
            .request_id = exec->request_id,
            .connection = append_writer(request),
            .deadline_ms = services_now_ms(services) + services->config->network.request_timeout_ms,
            .only_looks_up = policy_has_deferred(request),
            .ctx = exec,
            .done = on_outcome,
            .is_unwanted = is_unwanted,
        });
    exec_keys_release(&exec->keys);
}

static void on_outcome(void *ctx, const struct transaction_outcome *outcome)
{
    struct exec *exec = ctx;
    if (!append_end(exec->request, outcome->failure == NULL && !outcome->duplicate))
        return;
    if (outcome->failure != NULL) {
        struct msg reply = {.tag = TAG_fail_reply, .u.fail_reply = *outcome->failure};
        reply.u.fail_reply.event = event_among_all(exec, outcome->failure);
        exec->on_failure(exec, &reply);
    } else if (take_parts(exec, outcome->parts)) {
        succeed(exec, !outcome->duplicate);
    } else {
        exec->on_failure(exec, &(struct msg){.tag = TAG_append_reply});
    }
}

/* Puts the replies for the keys into the order of the commands. Returns false if they can't be
 * read. */
static bool take_parts(struct exec *exec, const struct msg_append_reply *parts)
{
    struct request *request = exec->request;
    /* the unread events of each partition key's reply */
    struct span *left = calloc(exec_member_count(exec), sizeof *left);
    ASSERT(left != NULL);
    bool whole = true;
    for (uint32_t i = 0; i < exec->append_count && whole; i++) {
        struct exec_append *append = &exec->appends[i];
        const struct msg_append_reply *part = &parts[append->key];
        struct span *events = &left[append->key];
        if (append->first_in_key == 0)
            *events = part->events;
        const struct span before = *events;
        struct rec_appended_event event;
        for (uint64_t k = 0; k < append->count && whole; k++)
            whole = rec_next_appended_event(events, &event) == ERR_OK;
        buf_append(&exec->appended, before.ptr, before.len - events->len);
        append->first_sequence = part->first_sequence + append->first_in_key;
        if (config_has_others(request->services->config))
            session_saw(&request->replies->client->session,
                        partition_of_key(exec, &append->partition_key),
                        part->first_sequence + part->count);
    }
    free(left);
    return whole;
}

/* Converts a failure's event number, which counts within one key, to one among all events. */
static uint64_t event_among_all(const struct exec *exec, const struct msg_fail_reply *failure)
{
    for (uint32_t i = 0; i < exec->append_count; i++) {
        const struct exec_append *append = &exec->appends[i];
        if (append->key == failure->key && failure->event < append->first_in_key + append->count)
            return append->first + failure->event - append->first_in_key;
    }
    return 0;
}

/* --- replies --- */

static void succeed(struct exec *exec, bool is_new)
{
    if (is_new)
        exec->request->services->stats.conditions_held += exec_condition_count(exec);
    exec->stored = true;
    exec->appended_left = buf_span(&exec->appended);
    exec->go_on(exec, EXEC_GOES_ON);
}

static void fail(struct exec *exec, const struct msg *reply)
{
    struct request *request = exec->request;
    const uint64_t event = reply->tag == TAG_fail_reply ? reply->u.fail_reply.event : 0;
    uint32_t refused = 0;
    while (refused + 1 < exec->append_count && event >= exec->appends[refused + 1].first)
        refused++;
    const bool changed = reply->tag == TAG_fail_reply && reply->u.fail_reply.error == ERR_CHANGED;
    if (changed && reply->u.fail_reply.watermark != 0)
        exec_conditions_failed(exec, &reply->u.fail_reply);
    if (!changed)
        append_error(request, exec->appends[refused].command, reply);
    exec->go_on(exec, changed ? EXEC_CONFLICT : EXEC_FAILED);
}

void exec_appends_answer(struct exec *exec)
{
    const struct span events = exec_append_events(exec, exec->next_append);
    const struct exec_append *append = &exec->appends[exec->next_append++];
    const struct request *request = exec->request;
    struct request *own =
        command_request(request->services, &exec->replies, append->command, CLASS_LOCAL);
    own->append.partition_key = append->partition_key;
    own->append.partition = partition_of_key(exec, &append->partition_key);
    own->append.event_count = append->count;
    buf_append_span(&own->bytes, events);
    struct msg_append_reply reply = {.first_sequence = append->first_sequence,
                                     .count = append->count,
                                     .events = exec->appended_left};
    bool whole = append->write(own, &reply);
    struct rec_appended_event event;
    for (uint64_t i = 0; i < append->count && whole; i++)
        whole = rec_next_appended_event(&exec->appended_left, &event) == ERR_OK;
    ASSERT(whole); /* the events were counted when they came */
    request_done(own);
}

void exec_appends_release(struct exec *exec)
{
    buf_release(&exec->conditions);
    buf_release(&exec->condition_records);
    buf_release(&exec->guards);
    buf_release(&exec->guard_records);
    exec_keys_release(&exec->keys);
    group_acks_release(&exec->acks);
    buf_release(&exec->appended);
    free(exec->appends);
}

/* Runs one ECOMMIT from its plan (build.c) to its reply. The reply is `committed`, `repeat` if
 * another request has committed the same COMMAND, or an error that names the guard that failed. The
 * steps are:
 *
 *   with events     append -> [refused, with several keys: ask for the command]
 *   without events  check each key -> ask for the command -> acknowledge
 *
 * The command is asked for last: if another request has made a guard fail by committing it, it is
 * found. From the first question to the reply the request is `writing`, so it outlives its
 * client.
 *
 * To check a partition key, or to ask for the command, is to send its bucket's leader an append
 * without events, whose ERR_NOTFOUND counts as success. A failure's `label` is its guard's number
 * from 1. */
#include "netd/commands/commit/commit.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "netd/commands/append.h"
#include "netd/commands/lookup.h"
#include "netd/commands/policy.h"

static void on_appended(struct exec *exec, enum exec_outcome outcome);
static void on_refused(struct exec *exec, const struct msg *reply);
static void go_on(struct commit *commit);
static void check_keys(struct commit *commit, const struct rec_prepared_key *keys, uint32_t count);
static void acknowledge(struct commit *commit);
static struct rec_group_ticket only_ticket(const struct commit *commit,
                                           struct rec_group_acks *ret_acks);
static struct lookup *begin_questions(struct request *request, uint32_t count);
static void ask(struct lookup *lookup, uint32_t partition);
static void on_answer(struct call *call, const struct msg *reply);
static void on_acknowledged(struct commit *commit, const struct msg_group_reply *reply);
static void keep_failure(struct commit *commit, const struct msg *reply);
static void write_outcome(struct commit *commit);
static void write_failure(struct commit *commit);
static void describe_conflict(struct commit *commit, struct buf *text);
static void show_to_reads(const struct commit *commit, uint32_t partition);
static uint32_t partition_of(const struct request *request, const struct uuid *key);
static void end(struct request *request);
static void release(struct request *request);

enum handled cmd_ecommit(struct request *request, struct args *args)
{
    struct commit *commit = calloc(1, sizeof *commit);
    ASSERT(commit != NULL);
    struct exec *exec = request->exec = &commit->exec;
    exec->request = request;
    exec->go_on = on_appended;
    exec->on_failure = on_refused;
    const enum handled handled = commit_build(commit, args);
    if (handled != HANDLED_PASSED) {
        release(request);
        return handled;
    }
    request->cancel = release;
    request_mark_deciding(request);
    commit->asks_command = commit->command.kind == GUARD_COMMAND &&
                           (exec->append_count == 0 || request->append.several_keys);
    if (exec->append_count > 0)
        exec_appends_send(exec);
    else if (exec->keys.list.len > 0)
        check_keys(commit, BUF_ITEMS(struct rec_prepared_key, &exec->keys.list),
                   (uint32_t)BUF_COUNT(struct rec_prepared_key, &exec->keys.list));
    else
        go_on(commit);
    return HANDLED_LATER;
}

static void on_appended(struct exec *exec, enum exec_outcome outcome)
{
    if (outcome == EXEC_GOES_ON)
        write_outcome((struct commit *)exec);
    end(exec->request);
}

static void on_refused(struct exec *exec, const struct msg *reply)
{
    keep_failure((struct commit *)exec, reply);
    go_on((struct commit *)exec);
}

/* Takes the next step after a refused append or the replies to all questions. ERR_CLASS_NONE is
 * success or a final refusal, as opposed to an error that asks for a retry or leaves the outcome
 * unknown. */
static void go_on(struct commit *commit)
{
    const enum err err = (enum err)commit->failure.error;
    if (commit->asks_command && err != ERR_REPEAT && err_class(err) == ERR_CLASS_NONE) {
        commit->asks_command = false;
        rec_pack_guard(&commit->packed_command, &commit->command);
        check_keys(commit,
                   &(struct rec_prepared_key){.partition_key = commit->scope_key,
                                              .guards = buf_span(&commit->packed_command)},
                   1);
    } else if (err == ERR_OK && commit->ack_count > 0) {
        commit->ack_count = 0;
        acknowledge(commit);
    } else {
        if (err == ERR_OK || err == ERR_REPEAT)
            write_outcome(commit);
        else
            write_failure(commit);
        end(commit->exec.request);
    }
}

/* --- questions to leaders --- */

static void check_keys(struct commit *commit, const struct rec_prepared_key *keys, uint32_t count)
{
    struct request *request = commit->exec.request;
    struct lookup *lookups = begin_questions(request, count);
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t partition = partition_of(request, &keys[i].partition_key);
        lookups[i].call.bytes = (uint32_t)(keys[i].guards.len + keys[i].conditions.len);
        lookups[i].call.msg =
            (struct msg){.tag = TAG_append_req,
                         .u.append_req = {.flags = APPEND_LOOKS_UP | APPEND_CHECKS,
                                          .partition = partition,
                                          .partition_key = keys[i].partition_key,
                                          .guards = keys[i].guards,
                                          .conditions = keys[i].conditions,
                                          .connection = request->append.writer}};
        ask(&lookups[i], partition);
    }
}

static void acknowledge(struct commit *commit)
{
    struct rec_group_acks acks;
    const struct rec_group_ticket ticket = only_ticket(commit, &acks);
    struct lookup *lookup = begin_questions(commit->exec.request, 1);
    lookup->call.msg =
        (struct msg){.tag = TAG_group_req,
                     .u.group_req = {.op = GROUP_ACK,
                                     .key = acks.key,
                                     .group = acks.group,
                                     .token = (uint32_t)commit->exec.request->append.writer,
                                     .places = acks.places,
                                     .tickets = acks.tickets}};
    ask(lookup, (uint32_t)ticket.partition);
}

static struct rec_group_ticket only_ticket(const struct commit *commit,
                                           struct rec_group_acks *ret_acks)
{
    struct span list = buf_span(&commit->exec.acks.packed);
    struct rec_group_ticket ticket;
    enum err err = rec_next_group_acks(&list, ret_acks);
    ASSERT(err == ERR_OK);
    list = ret_acks->tickets;
    err = rec_next_group_ticket(&list, &ticket);
    ASSERT(err == ERR_OK);
    return ticket;
}

static struct lookup *begin_questions(struct request *request, uint32_t count)
{
    lookups_end(request);
    struct lookup *lookups = lookups_new(request, count);
    request->cancel = release;
    request->lookups_left = count;
    request->writing = true;
    return lookups;
}

static void ask(struct lookup *lookup, uint32_t partition)
{
    lookup->partition = LOOKUP_BUCKET;
    lookup->bucket = bucket_of(partition, lookup->request->services->config->bucket.count);
    lookup_send(lookup, on_answer);
}

static void on_answer(struct call *call, const struct msg *reply)
{
    struct request *request = lookup_of_call(call)->request;
    struct commit *commit = (struct commit *)request->exec;
    if (reply->tag == TAG_group_reply)
        on_acknowledged(commit, &reply->u.group_reply);
    else if (reply->tag != TAG_fail_reply || reply->u.fail_reply.error != ERR_NOTFOUND)
        keep_failure(commit, reply);
    if (--request->lookups_left == 0 && append_end(request, false))
        go_on(commit);
}

/* An ACK names a ticket, one delivery of an event to a consumer group. It is `lost` if the event
 * is pending by another delivery, and then counts as a failed guard (ERR_CHANGED). */
static void on_acknowledged(struct commit *commit, const struct msg_group_reply *reply)
{
    struct rec_group_acks acks;
    commit->failure.label = only_ticket(commit, &acks).label;
    if (reply->lost > 0) {
        commit->failure.error = ERR_CHANGED;
    } else if (reply->outcome != GROUP_DONE) {
        commit->failure.error = ERR_NOGROUP;
        buf_printf(&commit->failure_text, "No such consumer group ");
        text_quote(&commit->failure_text, acks.group);
    }
}

/* Keeps a failure in place of any earlier one. An unexpected reply counts as an unknown outcome. */
static void keep_failure(struct commit *commit, const struct msg *reply)
{
    if (reply->tag == TAG_fail_reply && reply->u.fail_reply.error < ERR_COUNT &&
        reply->u.fail_reply.error != ERR_OK)
        commit->failure = reply->u.fail_reply;
    else
        commit->failure = (struct msg_fail_reply){.error = ERR_TIMEOUT};
    commit->failure_text.len = 0;
    buf_append_span(&commit->failure_text, commit->failure.text);
}

/* --- the reply --- */

static void write_outcome(struct commit *commit)
{
    struct request *request = commit->exec.request;
    struct command_stats *stats = &request->services->stats;
    const bool is_repeat = commit->failure.error == ERR_REPEAT;
    struct span events = is_repeat ? (struct span){0} : buf_span(&commit->exec.appended);
    uint64_t position = is_repeat ? commit->failure.position : 0;
    struct buf *out = request_out(request);
    stats->commits_repeat += is_repeat;
    stats->commits_committed += !is_repeat;
    if (is_repeat)
        show_to_reads(commit, partition_of(request, &commit->scope_key));
    resp_map(out, request->proto, 3);
    resp_text(out, request->proto, span_str("outcome"));
    resp_text(out, request->proto, span_str(is_repeat ? "repeat" : "committed"));
    resp_text(out, request->proto, span_str("versions"));
    resp_array(out, is_repeat ? 0 : commit->exec.append_count);
    for (struct rec_appended_event event; rec_next_appended_event(&events, &event) == ERR_OK;) {
        resp_number(out, (int64_t)event.version);
        position = max_u64(position, event.position);
    }
    resp_text(out, request->proto, span_str("position"));
    if (position != 0)
        reply_position(out, position);
    else
        resp_null(out, request->proto);
}

static void write_failure(struct commit *commit)
{
    struct msg_fail_reply *failure = &commit->failure;
    struct buf *text = &commit->failure_text;
    if (policy_write_refusal(commit->exec.request, failure))
        return;
    if (failure->error == ERR_CHANGED &&
        failure->label - 1 < BUF_COUNT(struct commit_guard, &commit->guards)) {
        text->len = 0;
        describe_conflict(commit, text);
    } else if (failure->error == ERR_TIMEOUT) {
        text->len = 0;
        buf_printf(text, "outcome unknown, all or nothing is stored: send the same request again");
    } else if (failure->error == ERR_EXISTS) {
        buf_printf(text, ": this REQUEST id was used for other events, or another event has the id "
                         "of the COMMAND");
    }
    failure->text = buf_span(text);
    request_error_reply(commit->exec.request,
                        &(struct msg){.tag = TAG_fail_reply, .u.fail_reply = *failure});
}

/* Describes the guard that has failed. Clients parse the text before the colon. */
static void describe_conflict(struct commit *commit, struct buf *text)
{
    const struct msg_fail_reply *failure = &commit->failure;
    const struct commit_guard *guard =
        BUF_ITEMS(struct commit_guard, &commit->guards) + (failure->label - 1);
    struct command_stats *stats = &commit->exec.request->services->stats;
    stats->commits_conflict++;
    stats->conditions_failed += guard->kind == CLAUSE_UNLESS;
    show_to_reads(commit, guard->partition);
    buf_printf(text, "guard %lu ", failure->label - 1);
    if (guard->kind == CLAUSE_ACK)
        buf_printf(text, "ticket: its delivery has ended, or an earlier event is still pending");
    else if (guard->kind == CLAUSE_EXPECT && failure->length > 0)
        buf_printf(text, "version %lu: the stream is at this version", failure->length - 1);
    else if (guard->kind == CLAUSE_EXPECT)
        buf_printf(text, "version empty: the stream has no events");
    else if (failure->position != 0)
        buf_printf(text, "position %lu: the event at this position matches", failure->position);
    else
        buf_printf(text, "erased: events may have been erased since the read, so read them again");
}

/* Makes the connection's next read of the partition see at least what the leader saw when it
 * refused the commit. */
static void show_to_reads(const struct commit *commit, uint32_t partition)
{
    const struct request *request = commit->exec.request;
    if (config_has_others(request->services->config) && commit->failure.watermark != 0)
        session_saw(&request->replies->client->session, partition, commit->failure.watermark);
}

static uint32_t partition_of(const struct request *request, const struct uuid *key)
{
    return uuid_hash(key) % request->services->config->partition.count;
}

static void end(struct request *request)
{
    release(request);
    request_done(request);
}

static void release(struct request *request)
{
    struct commit *commit = (struct commit *)request->exec;
    lookups_end(request);
    commit_release_keys(commit);
    exec_appends_release(&commit->exec);
    buf_release(&commit->guards);
    buf_release(&commit->packed_command);
    buf_release(&commit->failure_text);
    free(commit);
    request->exec = NULL;
    request->cancel = NULL;
}

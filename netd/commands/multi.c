/* MULTI, EXEC and DISCARD.
 *
 * Commands between MULTI and EXEC are checked and kept. EXEC carries them out one after another,
 * but for the appends: all of them are sent together when the first one's turn has come. */
#include <stdlib.h>

#include "common/assert.h"
#include "netd/commands/exec/exec.h"
#include "netd/commands/lookup.h"
#include "netd/commands/mistakes.h"

static enum command_class timed_as(const struct exec *exec);
static void go_on(struct exec *exec, enum exec_outcome outcome);
static void step(struct exec *exec);
static void on_done(struct replies *replies, bool moved);
static void answer_ack(struct exec *exec, const struct command *command);
static void answer_condition(struct exec *exec, const struct command *command);
static void refuse_read(struct exec *exec, const struct command *command);
static void finish(struct exec *exec);
static void end(struct request *request);
static void cancel(struct request *request);
static void release(struct exec *exec);

enum handled cmd_multi(struct request *request, struct args *args)
{
    struct transaction *transaction = &request->replies->client->transaction;
    (void)args;
    if (transaction->open)
        return command_refuse(request, "ERR", "MULTI calls can not be nested");
    transaction_open(transaction);
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

/* Without MULTI it leaves the watches, as in Redis, but nothing that a failure has left. */
enum handled cmd_discard(struct request *request, struct args *args)
{
    struct transaction *transaction = &request->replies->client->transaction;
    (void)args;
    const bool was_open = transaction->open;
    transaction_watch_anew(transaction);
    if (was_open || watches_count(&transaction->watches) == 0)
        transaction_end(transaction);
    if (!was_open)
        return command_refuse(request, "ERR", "DISCARD without MULTI");
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

enum handled cmd_exec(struct request *request, struct args *args)
{
    struct transaction *transaction = &request->replies->client->transaction;
    if (!transaction->open)
        return command_refuse(request, "ERR", "EXEC without MULTI");
    if (transaction->refused) {
        transaction_abort(transaction);
        return command_refuse(request, "EXECABORT",
                              "Transaction discarded because of previous errors.");
    }
    if (!transaction_close(transaction)) {
        transaction_end(transaction);
        resp_null_array(request_out(request), request->proto);
        return HANDLED_DONE;
    }
    struct exec *exec = calloc(1, sizeof *exec);
    ASSERT(exec != NULL);
    exec->request = request;
    exec->transaction = *transaction;
    exec->next = transaction->first;
    exec->go_on = go_on;
    exec->replies = (struct replies){
        .client = request->replies->client,
        .pool = request->pool,
        .on_done = on_done,
        .bytes_max = request->services->config->network.output_buffer_bytes,
    };
    enum handled handled = exec_appends_prepare(exec, args->error);
    if (handled == HANDLED_STALL) { /* the client keeps its transaction for the next try */
        exec->transaction = (struct transaction){0};
        release(exec);
        return HANDLED_STALL;
    }
    *transaction = (struct transaction){0};
    if (handled != HANDLED_PASSED) {
        transaction_keep_watches(transaction, &exec->transaction);
        release(exec);
        return handled;
    }
    request->exec = exec;
    request->cancel = cancel;
    request->timed_as = timed_as(exec);
    mistakes_in_transaction(exec);
    if (watch_lacks_a_stream(exec))
        go_on(exec, EXEC_CONFLICT);
    else if (exec->append_count == 0 && watches_count(&exec->transaction.watches) > 0)
        watch_check(exec);
    else
        step(exec);
    return HANDLED_LATER;
}

/* A transaction counts once: as an append if it has one, and otherwise as a read if it has one. */
static enum command_class timed_as(const struct exec *exec)
{
    if (exec->append_count > 0)
        return CLASS_APPEND;
    for (const struct queued *queued = exec->next; queued != NULL; queued = queued->next) {
        if (queued->command->class == CLASS_READ && (queued->command->flags & COMMAND_ACKS) == 0)
            return CLASS_READ;
    }
    return CLASS_LOCAL;
}

static void go_on(struct exec *exec, enum exec_outcome outcome)
{
    struct request *request = exec->request;
    if (outcome == EXEC_GOES_ON) {
        step(exec);
        return;
    }
    if (outcome == EXEC_CONFLICT)
        resp_null_array(request_out(request), request->proto);
    else
        transaction_keep_watches(&request->replies->client->transaction, &exec->transaction);
    end(request);
}

static void answer_ack(struct exec *exec, const struct command *command)
{
    struct request *own =
        command_request(exec->request->services, &exec->replies, command, CLASS_LOCAL);
    resp_number(request_out(own), (int64_t)group_acks_next_reply(&exec->acks));
    request_done(own);
}

/* If it doesn't hold, EXEC answers null in place of all replies. */
static void answer_condition(struct exec *exec, const struct command *command)
{
    struct request *own =
        command_request(exec->request->services, &exec->replies, command, CLASS_LOCAL);
    resp_simple_str(request_out(own), "OK");
    request_done(own);
}

/* --- one command after another --- */

static void step(struct exec *exec)
{
    exec->stepping = true;
    while (exec->next != NULL && exec->replies.first == NULL) {
        const struct queued *queued = exec->next;
        bool appends = queued->command->class == CLASS_APPEND;
        bool acks = (queued->command->flags & COMMAND_ACKS) != 0 && exec->append_count > 0;
        if ((appends || acks) && !exec->stored)
            break;
        exec->next = queued->next;
        if (appends)
            exec_appends_answer(exec);
        else if (acks)
            answer_ack(exec, queued->command);
        else if ((queued->command->flags & COMMAND_CONDITION) != 0)
            answer_condition(exec, queued->command);
        else if (exec->replies.out.len > exec->replies.bytes_max)
            refuse_read(exec, queued->command);
        else
            command_run(exec->request->services, &exec->replies, queued->command, queued->args,
                        queued->count);
    }
    exec->stepping = false;
    if (exec->replies.first != NULL)
        return; /* on_done goes on */
    if (exec->next == NULL)
        finish(exec);
    else
        exec_appends_send(exec);
}

/* All replies leave together, so they are held until then. */
static void refuse_read(struct exec *exec, const struct command *command)
{
    struct request *own =
        command_request(exec->request->services, &exec->replies, command, CLASS_LOCAL);
    request_fail(own, "MAXSIZE",
                 span_str("the transaction's replies exceed network.output_buffer_bytes"));
}

static void on_done(struct replies *replies, bool moved)
{
    struct exec *exec = (struct exec *)((char *)replies - offsetof(struct exec, replies));
    (void)moved;
    if (!exec->stepping)
        step(exec);
}

static void finish(struct exec *exec)
{
    struct request *request = exec->request;
    struct buf *out = request_out(request);
    resp_array(out, exec->transaction.count);
    buf_append_span(out, buf_span(&exec->replies.out));
    end(request);
}

/* The reply is written. */
static void end(struct request *request)
{
    release(request->exec);
    request->exec = NULL;
    request_done(request);
}

/* The client has left. */
static void cancel(struct request *request)
{
    lookups_cancel(request);
    replies_abandon(&request->exec->replies);
    release(request->exec);
    request->exec = NULL;
}

static void release(struct exec *exec)
{
    transaction_end(&exec->transaction);
    buf_release(&exec->replies.out);
    exec_appends_release(exec);
    free(exec);
}

/* MULTI, EXEC, DISCARD, WATCH, UNWATCH.
 *
 * Commands between MULTI and EXEC are checked and kept. EXEC carries them out one after another,
 * but for the appends: all of them are sent as one entry of the log when the first one's turn has
 * come. The bucket stores them only if no watched stream has changed, and if the events
 * that XACK names are pending. */
#include <stdlib.h>

#include "common/assert.h"
#include "netd/commands/append.h"
#include "netd/commands/group_acks.h"
#include "netd/commands/lookup.h"

/* Of one connection. */
#define WATCHED_MAX 10000u

/* An EXEC under way. */
struct exec {
    struct replies replies; /* of the queued commands */
    struct request *request;
    struct transaction transaction;
    struct queued *next; /* command whose turn it is */
    struct part *parts;  /* of the appends, one for each append command, in order */
    uint32_t part_count, next_part;
    struct buf guards;
    struct group_acks acks;
    bool stepping; /* a command that ends within its own start must not start the next one */
    bool stored;
    uint64_t first_sequence;
    struct buf appended;       /* appended_event records of all events */
    struct span appended_left; /* of those whose commands aren't answered yet */
};

/* What one append command adds to the transaction. */
struct part {
    const struct command *command;
    struct uuid partition_key;
    uint64_t first, count;        /* its events */
    size_t events_at, events_end; /* their records in the request's bytes */
    bool (*appended)(struct request *request, const struct msg_append_reply *reply);
};

static enum handled prepare(struct exec *exec, struct args *args);
static enum handled prepare_append(struct exec *exec, const struct queued *queued,
                                   struct buf *error);
static enum handled prepare_acks(struct exec *exec, struct buf *error);
static bool share_a_key(struct exec *exec, struct buf *error);
static void begin(struct exec *exec);
static void on_watched(struct request *request);
static void on_appended(struct request *request, const struct msg *reply);
static const struct command *refused_command(const struct exec *exec, const struct msg *reply);
static void step(struct exec *exec);
static void on_done(struct replies *replies, bool moved);
static void answer_append(struct exec *exec);
static void answer_ack(struct exec *exec, const struct command *command);
static void refuse_read(struct exec *exec, const struct command *command);
static void finish(struct exec *exec);
static void end(struct request *request);
static void cancel(struct request *request);
static void release(struct exec *exec);
static void on_lengths(struct request *request);

enum handled cmd_multi(struct request *request, struct args *args)
{
    struct transaction *transaction = &request->replies->client->transaction;
    (void)args;
    if (transaction->open)
        return command_refuse(request, "ERR", "MULTI calls can not be nested");
    transaction->open = true;
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

enum handled cmd_discard(struct request *request, struct args *args)
{
    struct transaction *transaction = &request->replies->client->transaction;
    (void)args;
    if (!transaction->open)
        return command_refuse(request, "ERR", "DISCARD without MULTI");
    transaction_end(transaction);
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

/* --- WATCH --- */

static bool may_watch(const struct transaction *transaction, uint32_t count, struct buf *error)
{
    if (transaction->watched_count + count <= WATCHED_MAX)
        return true;
    buf_printf(error, "a connection may watch %u streams", WATCHED_MAX);
    return false;
}

enum handled cmd_watch(struct request *request, struct args *args)
{
    const struct transaction *transaction = &request->replies->client->transaction;
    uint32_t count = args->left;
    if (transaction->open)
        return command_refuse(request, "ERR", "WATCH inside MULTI is not allowed");
    if (!args_lack_partition_key(args, request->command->name))
        return HANDLED_FAILED;
    if (!may_watch(transaction, count, args->error))
        return HANDLED_TOO_BIG;
    struct lookup *lookups = lookups_new(request, count);
    for (uint32_t i = 0; i < count; i++) {
        struct key key;
        bool valid = args_key(args, request->services->config->partition.count, &key);
        if (valid && key.kind == KEY_STREAM) {
            lookup_last(&lookups[i], &key);
            continue;
        }
        if (valid)
            buf_printf(args->error, "only streams can be watched");
        lookups_cancel(request);
        return HANDLED_FAILED;
    }
    lookups_send(request, NULL, on_lengths);
    return HANDLED_LATER;
}

static bool is_gone(const struct lookup *lookup)
{
    return lookup_next(lookup) > 0 && lookup_length(lookup) == 0;
}

static void on_lengths(struct request *request)
{
    struct transaction *transaction = &request->replies->client->transaction;
    struct buf *error = &request->services->error;
    error->len = 0;
    if (!lookups_succeeded(request, TAG_number_reply)) {
        ; /* the error is written */
    } else if (!may_watch(transaction, request->lookup_count, error)) {
        request_error(request, "MAXSIZE", buf_span(error)); /* others were on their way, too */
    } else {
        for (uint32_t i = 0; i < request->lookup_count; i++) {
            const struct lookup *lookup = &request->lookups[i];
            const struct msg_version_req *asked = &lookup->call.msg.u.version_req;
            transaction_watch(transaction, &asked->partition_key, asked->stream,
                              lookup_next(lookup), is_gone(lookup));
        }
        resp_simple_str(request_out(request), "OK");
    }
    lookups_done(request);
}

enum handled cmd_unwatch(struct request *request, struct args *args)
{
    (void)args;
    transaction_unwatch(&request->replies->client->transaction);
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

/* --- EXEC --- */

enum handled cmd_exec(struct request *request, struct args *args)
{
    struct transaction *transaction = &request->replies->client->transaction;
    if (!transaction->open)
        return command_refuse(request, "ERR", "EXEC without MULTI");
    if (transaction->refused) {
        transaction_end(transaction);
        return command_refuse(request, "EXECABORT",
                              "Transaction discarded because of previous errors.");
    }
    struct exec *exec = calloc(1, sizeof *exec);
    ASSERT(exec != NULL);
    exec->request = request;
    exec->transaction = *transaction;
    exec->replies = (struct replies){
        .client = request->replies->client,
        .pool = request->pool,
        .on_done = on_done,
        .bytes_max = request->services->config->network.output_buffer_bytes,
    };
    enum handled handled = prepare(exec, args);
    if (handled == HANDLED_STALL) { /* the client keeps its transaction for the next try */
        exec->transaction = (struct transaction){0};
        release(exec);
        return HANDLED_STALL;
    }
    *transaction = (struct transaction){0};
    if (handled != HANDLED_LATER) {
        release(exec);
        return handled;
    }
    request->exec = exec;
    request->cancel = cancel;
    begin(exec);
    return HANDLED_LATER;
}

/* Packs the events of all appends into EXEC's own request. */
static enum handled prepare(struct exec *exec, struct args *args)
{
    struct request *request = exec->request;
    exec->next = exec->transaction.first;
    exec->parts = calloc(exec->transaction.count + 1, sizeof *exec->parts);
    ASSERT(exec->parts != NULL);
    for (const struct queued *queued = exec->next; queued != NULL; queued = queued->next) {
        if (queued->command->class != CLASS_APPEND)
            continue;
        enum handled handled = prepare_append(exec, queued, args->error);
        if (handled != HANDLED_LATER)
            return handled;
    }
    if (exec->part_count == 0)
        return HANDLED_LATER;
    if (!share_a_key(exec, args->error)) {
        request_error(request, "CROSSSLOT", buf_span(args->error));
        return HANDLED_DONE;
    }
    enum handled handled = append_check(request);
    return handled == HANDLED_LATER ? prepare_acks(exec, args->error) : handled;
}

static enum handled prepare_append(struct exec *exec, const struct queued *queued,
                                   struct buf *error)
{
    struct request *request = exec->request;
    struct part *part = &exec->parts[exec->part_count++];
    part->command = queued->command;
    part->first = request->append.event_count;
    part->events_at = request->bytes.len;
    struct args args = {.at = queued->args + 1, .left = queued->count - 1, .error = error};
    enum handled handled = command_handle(queued->command, request, &args);
    part->count = request->append.event_count - part->first;
    part->events_end = request->bytes.len;
    part->partition_key = request->append.partition_key;
    part->appended = request->append.write;
    return handled;
}

static enum handled prepare_acks(struct exec *exec, struct buf *error)
{
    for (const struct queued *queued = exec->next; queued != NULL; queued = queued->next) {
        if ((queued->command->flags & COMMAND_ACKS) == 0)
            continue;
        struct args args = {.at = queued->args + 1, .left = queued->count - 1, .error = error};
        enum handled handled = group_acks_add(&exec->acks, exec->request->services, &args);
        if (handled != HANDLED_LATER)
            return handled;
    }
    return group_acks_pack(&exec->acks, exec->request) ? HANDLED_LATER : HANDLED_DONE;
}

/* Events that are appended and streams that are watched must have one partition key: it isn't
 * enough that their keys happen to share a partition. */
static bool share_a_key(struct exec *exec, struct buf *error)
{
    const struct uuid *key = &exec->parts[0].partition_key;
    const struct transaction *transaction = &exec->transaction;
    bool same = true;
    for (uint32_t i = 1; i < exec->part_count; i++)
        same &= uuid_equal(key, &exec->parts[i].partition_key);
    for (uint32_t i = 0; i < transaction->watched_count; i++) {
        const struct watched *watched = &transaction->watched[i];
        same &= uuid_equal(key, &watched->key);
        rec_pack_guard(&exec->guards,
                       &(struct rec_guard){.stream = watched_name(transaction, watched),
                                           .length = watched->length,
                                           .gone = watched->gone});
    }
    if (!same)
        buf_printf(error, "Keys in request don't hash to the same slot. Nothing was stored: give "
                          "the names one {hash tag}, as in invoice-{order-17}, or send the "
                          "commands without MULTI (redis-py: pipeline(transaction=False))");
    return same;
}

/* Where nothing is appended no bucket checks the watched streams: they are looked at here. */
static void begin(struct exec *exec)
{
    const struct transaction *transaction = &exec->transaction;
    struct request *request = exec->request;
    if (exec->part_count > 0 || transaction->watched_count == 0) {
        step(exec);
        return;
    }
    struct lookup *lookups = lookups_new(request, transaction->watched_count);
    for (uint32_t i = 0; i < transaction->watched_count; i++) {
        const struct watched *watched = &transaction->watched[i];
        struct key key = {.kind = KEY_STREAM,
                          .partition_key = watched->key,
                          .name = watched_name(transaction, watched)};
        key.partition = uuid_hash(&watched->key) % request->services->config->partition.count;
        lookup_last(&lookups[i], &key);
    }
    request->cancel = cancel;
    lookups_send(request, NULL, on_watched);
}

static void on_watched(struct request *request)
{
    struct exec *exec = request->exec;
    bool known = lookups_succeeded(request, TAG_number_reply), changed = false;
    for (uint32_t i = 0; known && i < request->lookup_count; i++) {
        const struct watched *watched = &exec->transaction.watched[i];
        changed |= lookup_next(&request->lookups[i]) != watched->length ||
                   is_gone(&request->lookups[i]) != watched->gone;
    }
    if (changed)
        resp_null_array(request_out(request), request->proto);
    lookups_end(request);
    if (known && !changed)
        step(exec);
    else
        end(request);
}

/* --- appends --- */

static void on_appended(struct request *request, const struct msg *reply)
{
    struct exec *exec = request->exec;
    if (reply->tag == TAG_append_reply &&
        reply->u.append_reply.count == request->append.event_count) {
        exec->stored = true;
        exec->first_sequence = reply->u.append_reply.first_sequence;
        buf_append_span(&exec->appended, reply->u.append_reply.events);
        exec->appended_left = buf_span(&exec->appended);
        step(exec);
        return;
    }
    if (reply->tag == TAG_fail_reply && reply->u.fail_reply.error == ERR_CHANGED)
        resp_null_array(request_out(request), request->proto);
    else
        append_error(request, refused_command(exec, reply), reply);
    end(request);
}

static const struct command *refused_command(const struct exec *exec, const struct msg *reply)
{
    uint64_t event = reply->tag == TAG_fail_reply ? reply->u.fail_reply.event : 0;
    uint32_t i = 0;
    while (i + 1 < exec->part_count && event >= exec->parts[i + 1].first)
        i++;
    return exec->parts[i].command;
}

/* The reply of one append command, from what the whole transaction was answered. */
static void answer_append(struct exec *exec)
{
    const struct part *part = &exec->parts[exec->next_part++];
    const struct request *request = exec->request;
    struct request *own =
        command_request(request->services, &exec->replies, part->command, CLASS_LOCAL);
    own->append.partition_key = request->append.partition_key;
    own->append.partition = request->append.partition;
    own->append.event_count = part->count;
    buf_append(&own->bytes, request->bytes.ptr + part->events_at,
               part->events_end - part->events_at);
    struct msg_append_reply reply = {.first_sequence = exec->first_sequence + part->first,
                                     .count = part->count,
                                     .events = exec->appended_left};
    bool whole = part->appended(own, &reply);
    struct rec_appended_event event;
    for (uint64_t i = 0; i < part->count && whole; i++)
        whole = rec_next_appended_event(&exec->appended_left, &event) == ERR_OK;
    ASSERT(whole); /* on_appended has counted them */
    request_done(own);
}

static void answer_ack(struct exec *exec, const struct command *command)
{
    struct request *own =
        command_request(exec->request->services, &exec->replies, command, CLASS_LOCAL);
    resp_number(request_out(own), (int64_t)group_acks_next_reply(&exec->acks));
    request_done(own);
}

/* --- one command after another --- */

static void step(struct exec *exec)
{
    exec->stepping = true;
    while (exec->next != NULL && exec->replies.first == NULL) {
        const struct queued *queued = exec->next;
        bool appends = queued->command->class == CLASS_APPEND;
        bool acks = (queued->command->flags & COMMAND_ACKS) != 0 && exec->part_count > 0;
        if ((appends || acks) && !exec->stored)
            break;
        exec->next = queued->next;
        if (appends)
            answer_append(exec);
        else if (acks)
            answer_ack(exec, queued->command);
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
        append_send(exec->request, buf_span(&exec->guards), buf_span(&exec->acks.packed),
                    on_appended);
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
    buf_release(&exec->guards);
    group_acks_release(&exec->acks);
    buf_release(&exec->appended);
    free(exec->parts);
    free(exec);
}

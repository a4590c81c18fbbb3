/* Handles WATCH and UNWATCH.
 *
 * WATCH looks up each stream, and the connection remembers its next version and whether all its
 * events are gone. If the transaction appends, these become guards that the buckets check together
 * with the appends. Otherwise EXEC looks the streams up again here, and compares.
 *
 * A WATCH that fails is remembered too, with its streams, so that a client which ignores the error
 * doesn't append unguarded. */
#include "netd/commands/exec/exec.h"
#include "netd/commands/lookup.h"

#define TOO_MANY "a connection may watch %u streams"

static enum handled begin(struct request *request, struct args *args);
static void on_lengths(struct request *request);
static bool may_watch(struct request *request);
static void on_checked(struct request *request);

static bool is_gone(const struct lookup *lookup)
{
    return lookup_next(lookup) > 0 && lookup_length(lookup) == 0;
}

static const struct msg_version_req *asked_by(const struct request *request, uint32_t index)
{
    return &request->lookups[index].call.msg.u.version_req;
}

enum handled cmd_watch(struct request *request, struct args *args)
{
    const struct args keys = *args;
    transaction_watch_anew(&request->replies->client->transaction);
    const enum handled handled = begin(request, args);
    if (handled != HANDLED_LATER)
        watch_refused(request->replies->client, keys);
    return handled;
}

static enum handled begin(struct request *request, struct args *args)
{
    uint32_t count = args->left;
    if (request->replies->client->transaction.open)
        return command_refuse(request, "ERR", "WATCH inside MULTI is not allowed");
    if (!args_lack_partition_key(args, request->command->name))
        return HANDLED_FAILED;
    if (count > WATCHED_MAX) {
        buf_printf(args->error, TOO_MANY, WATCHED_MAX);
        return HANDLED_TOO_BIG;
    }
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

void watch_refused(struct client *client, struct args keys)
{
    struct transaction *transaction = &client->transaction;
    struct buf ignored = {0};
    transaction_watch_anew(transaction);
    transaction_lose_guard(transaction);
    for (uint32_t i = 0; i < keys.left && client->authenticated; i++) {
        struct args one = {.at = keys.at + i, .left = 1, .error = &ignored};
        struct key key;
        if (args_key(&one, client->clients->config->partition.count, &key) &&
            key.kind == KEY_STREAM)
            watches_miss(&transaction->watches, &client->clients->arrivals, key.name, keys.left);
        ignored.len = 0;
    }
    buf_release(&ignored);
}

static void on_lengths(struct request *request)
{
    struct transaction *transaction = &request->replies->client->transaction;
    struct arrivals *arrivals = &request->services->clients->arrivals;
    const bool watches = lookups_succeeded(request, TAG_number_reply) && may_watch(request);
    const uint64_t seed = load_u64(services_random(request->services, sizeof seed));
    for (uint32_t i = 0; i < request->lookup_count; i++) {
        const struct msg_version_req *asked = asked_by(request, i);
        if (watches)
            watches_add(&transaction->watches, arrivals,
                        &(struct watched){.key = asked->partition_key,
                                          .name = asked->stream,
                                          .length = lookup_next(&request->lookups[i]),
                                          .gone = is_gone(&request->lookups[i])},
                        seed);
        else
            watches_miss(&transaction->watches, arrivals, asked->stream, request->lookup_count);
    }
    if (watches) {
        resp_simple_str(request_out(request), "OK");
    } else {
        transaction_lose_guard(transaction);
        transaction->unguarded |= transaction->open; /* MULTI hasn't waited for this reply */
    }
    lookups_done(request);
}

/* Checks the limits on watched streams. Returns false if it has written an error. */
static bool may_watch(struct request *request)
{
    struct buf *error = &request->services->error;
    const struct watches *watches = &request->replies->client->transaction.watches;
    uint32_t count = watches_count(watches);
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < request->lookup_count; i++) {
        const struct msg_version_req *asked = asked_by(request, i);
        if (!watches_have(watches, &asked->partition_key, asked->stream)) {
            count++;
            bytes += watches_cost(asked->stream);
        }
    }
    error->len = 0;
    if (count > WATCHED_MAX)
        buf_printf(error, TOO_MANY, WATCHED_MAX);
    else if (!arrivals_may_watch(&request->services->clients->arrivals, watches->bytes, bytes))
        buf_printf(error,
                   "the streams that this node's clients watch may take %llu MiB together: watch "
                   "fewer, or try again when other transactions have ended",
                   ARRIVALS_WATCHED_BYTES_MAX >> 20);
    else
        return true;
    request_error(request, "MAXSIZE", buf_span(error));
    return false;
}

/* An UNWATCH within EXEC does nothing, because the connection's watches are then those of its next
 * transaction. */
enum handled cmd_unwatch(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    (void)args;
    if (request->replies == &client->replies)
        transaction_unwatch(&client->transaction);
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

void watch_add_guards(struct exec *exec)
{
    const struct watches *watches = &exec->transaction.watches;
    for (uint32_t i = 0; i < watches_count(watches); i++) {
        const struct watched *stream = watches_at(watches, i);
        exec_add_guard(exec, &stream->key,
                       &(struct rec_guard){
                           .stream = stream->name, .length = stream->length, .gone = stream->gone});
    }
}

bool watch_lacks_a_stream(const struct exec *exec)
{
    const struct watches *watches = &exec->transaction.watches;
    if (watches->missed.len == 0)
        return false;
    for (uint32_t i = 0; i < exec->append_count; i++) {
        struct span events = exec_append_events(exec, i);
        for (struct rec_new_event event; rec_next_new_event(&events, &event) == ERR_OK;)
            if (watches_lack(watches, &exec->appends[i].partition_key, event.stream))
                return true;
    }
    return false;
}

/* Streams of several partition keys are looked up one by one. They show one moment only if no reply
 * is out of date, so those lookups are linearizable, unless the client has chosen `any`. */
void watch_check(struct exec *exec)
{
    const struct watches *watches = &exec->transaction.watches;
    struct request *request = exec->request;
    void (*cancel)(struct request *) = request->cancel;
    struct lookup *lookups = lookups_new(request, watches_count(watches));
    for (uint32_t i = 0; i < watches_count(watches); i++) {
        const struct watched *watched = watches_at(watches, i);
        struct key key = {.kind = KEY_STREAM, .partition_key = watched->key, .name = watched->name};
        key.partition = uuid_hash(&watched->key) % request->services->config->partition.count;
        lookup_last(&lookups[i], &key);
    }
    request->cancel = cancel;
    request->level = CONSISTENCY_LINEARIZABLE;
    request->has_level =
        !exec_has_one_key(exec) && client_consistency(request->replies->client) != CONSISTENCY_ANY;
    lookups_send(request, NULL, on_checked);
}

static void on_checked(struct request *request)
{
    struct exec *exec = request->exec;
    bool known = lookups_succeeded(request, TAG_number_reply), changed = false;
    for (uint32_t i = 0; known && i < request->lookup_count; i++) {
        const struct watched *watched = watches_at(&exec->transaction.watches, i);
        changed |= lookup_next(&request->lookups[i]) != watched->length ||
                   is_gone(&request->lookups[i]) != watched->gone;
    }
    lookups_end(request);
    exec->go_on(exec, !known ? EXEC_FAILED : changed ? EXEC_CONFLICT : EXEC_GOES_ON);
}

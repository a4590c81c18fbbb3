/* WATCH and UNWATCH. Buckets check the watched streams of a transaction that appends; those of any
 * other are looked up here. */
#include "netd/commands/exec.h"
#include "netd/commands/lookup.h"

/* Of one connection. */
#define WATCHED_MAX 10000u

static void on_lengths(struct request *request);
static void on_checked(struct request *request);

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

/* Streams of several keys are looked up one by one. They show one moment only if none of the
 * answers is out of date. */
void watch_check(struct exec *exec)
{
    const struct transaction *transaction = &exec->transaction;
    struct request *request = exec->request;
    void (*cancel)(struct request *) = request->cancel;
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
    request->linearizable = !exec_has_one_key(exec);
    lookups_send(request, NULL, on_checked);
}

static void on_checked(struct request *request)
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
    exec->go_on(exec, known && !changed);
}

/* ESUB, EPSUB, EACK, EUNSUB. */
#include "netd/commands/lookup.h"
#include "netd/commands/order/ordered.h"
#include "proto/filter.h"

/* Of one connection: each subscription costs some hundred bytes, and as much again for each stream
 * or partition that it follows. */
#define SUBSCRIPTIONS_MAX 1000u
#define SOURCES_MAX       100000u

static enum handled subscribe(struct client *client, struct request *request, struct args *args,
                              struct subscribe_args *parsed);
static bool takes_everything(const struct subscribe_args *parsed);
static bool has_room(const struct client *client, uint32_t sources, struct buf *error);
static bool node_has_room(const struct hubs *hubs, const struct subscribe_args *parsed,
                          struct buf *error);
static void print_ahead(const struct subscription *subscription, struct buf *out);
static void answer(struct request *request, struct subscription *subscription);
static void on_sent(struct request *request);
static void on_cancel(struct request *request);
static struct subscription *find(struct client *client, const struct uuid *id);

enum handled cmd_esub(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    struct subscribe_args parsed;
    bool ok = args_esub(args, &parsed);
    enum handled handled = ok ? subscribe(client, request, args, &parsed) : HANDLED_FAILED;
    subscribe_args_release(&parsed);
    return handled;
}

enum handled cmd_epsub(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    struct subscribe_args parsed;
    bool ok = args_epsub(args, request->services->config->partition.count, &parsed);
    enum handled handled = ok ? subscribe(client, request, args, &parsed) : HANDLED_FAILED;
    subscribe_args_release(&parsed);
    return handled;
}

enum handled cmd_eack(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    struct uuid id;
    uint64_t cursor;
    if (!args_uuid(args, "subscription id", &id) || !args_u64(args, "number", &cursor) ||
        !args_end(args))
        return HANDLED_FAILED;
    struct subscription *subscription = find(client, &id);
    if (subscription == NULL)
        return command_refuse(request, "NOTFOUND", "subscription not found");
    resp_simple_str(request_out(request), "OK");
    subscription_acknowledge(subscription, cursor);
    return HANDLED_DONE;
}

enum handled cmd_eunsub(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    struct uuid id;
    if (!args_uuid(args, "subscription id", &id) || !args_end(args))
        return HANDLED_FAILED;
    struct subscription *subscription = find(client, &id);
    if (subscription == NULL)
        return command_refuse(request, "NOTFOUND", "subscription not found");
    client_end_subscription(client, subscription);
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

void subscribe_created(void *ctx, struct subscription *subscription, enum err err)
{
    (void)ctx;
    struct request *request = subscription->request;
    if (err == ERR_OK) {
        answer(request, subscription);
        request_done(request);
        return;
    }
    request->subscription = NULL;
    subscription->request = NULL;
    struct buf text = {0};
    if (subscription->refusal != NULL)
        buf_printf(&text, "%s", subscription->refusal);
    else if (err == ERR_INVALID)
        print_ahead(subscription, &text);
    else
        buf_printf(&text, "%s", err_text(err));
    if (err == ERR_DOWN && router_awaits_restore(request->services->router))
        buf_printf(&text, ": " ROUTER_AWAITS_RESTORE);
    client_end_subscription(subscription->owner, subscription);
    request_fail(request, err_code(err), buf_span(&text));
    buf_release(&text);
}

static void print_ahead(const struct subscription *subscription, struct buf *out)
{
    const uint32_t partition = subscription->ahead.partition;
    buf_printf(out, "FROM MAP %u=%lu is beyond the end of partition %u, ", partition,
               subscription->ahead.position, partition);
    if (subscription->ahead.end > 0)
        buf_printf(out, "whose last sequence is %lu", subscription->ahead.end - 1);
    else
        buf_printf(out, "which has no events");
    buf_printf(out, ": after a restore, rebuild the subscriber's state or reset its checkpoint");
}

static enum handled subscribe(struct client *client, struct request *request, struct args *args,
                              struct subscribe_args *parsed)
{
    struct services *services = request->services;
    parsed->consistency = client_consistency(client);
    parsed->form.skips_deletions =
        !services->config->deletion.in_subscriptions && takes_everything(parsed);
    if (!has_room(client, parsed->count, args->error) ||
        !node_has_room(services->hubs, parsed, args->error))
        return HANDLED_TOO_BIG;
    struct uuid id = uuid_random(services_random(services, 16));
    struct subscription *subscription = subscription_new(
        services->hubs, client, &id, request->proto, parsed,
        services->config->network.subscription_window, services->config->partition.count,
        services_now_ms(services) + services->config->network.request_timeout_ms);
    subscription->request = request;
    request->subscription = subscription;
    request->sent = on_sent;
    request->cancel = on_cancel;
    subscription->next = client->subscriptions;
    client->subscriptions = subscription;
    client->subscription_count++;
    if (subscription->waiting > 0)
        return HANDLED_LATER;
    answer(request, subscription);
    return HANDLED_DONE;
}

/* Of some partitions, or of $all. */
static bool takes_everything(const struct subscribe_args *parsed)
{
    return parsed->filter.len == 0 &&
           (parsed->count > 0 ? parsed->partitions != NULL : parsed->key.name.len == 0);
}

static bool has_room(const struct client *client, uint32_t sources, struct buf *error)
{
    uint64_t all = sources;
    for (const struct subscription *s = client->subscriptions; s != NULL; s = s->next)
        all += s->source_count;
    if (client->subscription_count < SUBSCRIPTIONS_MAX && all <= SOURCES_MAX)
        return true;
    buf_printf(
        error,
        "a connection may have %u subscriptions to %u streams and partitions in all: end one "
        "with EUNSUB, or open another connection",
        SUBSCRIPTIONS_MAX, SOURCES_MAX);
    return false;
}

static bool node_has_room(const struct hubs *hubs, const struct subscribe_args *parsed,
                          struct buf *error)
{
    if (hubs_have_room(hubs, subscription_bytes(parsed)))
        return true;
    buf_printf(error,
               "the subscriptions and blocked reads of a node may use %u MiB in all: end some "
               "with EUNSUB, use smaller filters, or connect to another node",
               HUBS_MIB_MAX);
    return false;
}

/* The push and the messages follow once this is in the output: on_sent. */
static void answer(struct request *request, struct subscription *subscription)
{
    char id[UUID_TEXT_LEN];
    uuid_format(&subscription->id, id);
    resp_text(request_out(request), request->proto, span_of(id, sizeof id));
}

static void on_sent(struct request *request)
{
    struct subscription *subscription = request->subscription;
    struct client *client = request->replies->client;
    if (subscription == NULL)
        return;
    subscription->request = NULL;
    subscription_activate(subscription, &client->replies.out, client->subscription_count);
}

static void on_cancel(struct request *request)
{
    if (request->subscription != NULL)
        request->subscription->request = NULL;
}

static struct subscription *find(struct client *client, const struct uuid *id)
{
    for (struct subscription *s = client->subscriptions; s != NULL; s = s->next)
        if (uuid_equal(&s->id, id))
            return s;
    return NULL;
}

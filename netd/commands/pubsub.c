/* Handles SUBSCRIBE, PSUBSCRIBE, UNSUBSCRIBE and PUNSUBSCRIBE.
 *
 * The clients' port accepts only channels that look like Sentinel's, and answers others as an
 * unknown command. A command subscribes to all its channels or to none. Messages aren't stored. */
#include "netd/commands/pubsub.h"

#include "netd/commands/command.h"

static enum handled subscribe(struct request *request, struct args *args, enum channel_kind kind);
static enum handled unsubscribe(struct request *request, struct args *args, enum channel_kind kind);
static void unsubscribe_all(struct request *request, enum channel_kind kind, const char *word);
static bool are_accepted(const struct client *client, const struct args *args,
                         enum channel_kind kind);
static bool is_for_sentinel(struct channel_entry entry);
static void confirm(struct request *request, const char *word, const struct span *text);

enum handled cmd_subscribe(struct request *request, struct args *args)
{
    return subscribe(request, args, CHANNEL_NAME);
}

enum handled cmd_psubscribe(struct request *request, struct args *args)
{
    return subscribe(request, args, CHANNEL_PATTERN);
}

enum handled cmd_unsubscribe(struct request *request, struct args *args)
{
    return unsubscribe(request, args, CHANNEL_NAME);
}

enum handled cmd_punsubscribe(struct request *request, struct args *args)
{
    return unsubscribe(request, args, CHANNEL_PATTERN);
}

void pubsub_publish(struct client *client, const char *channel, struct span message)
{
    struct channel_entry entry;
    for (size_t offset = 0; channels_next(&client->channels, &offset, &entry);) {
        const bool is_pattern = entry.kind == CHANNEL_PATTERN;
        struct buf *out =
            channel_entry_matches(entry, span_str(channel)) ? client_push_room(client) : NULL;
        if (out == NULL)
            continue;
        resp_push(out, client->proto, is_pattern ? 4 : 3);
        resp_bulk_str(out, is_pattern ? "pmessage" : "message");
        if (is_pattern)
            resp_bulk(out, entry.text);
        resp_bulk_str(out, channel);
        resp_bulk(out, message);
    }
}

static enum handled subscribe(struct request *request, struct args *args, enum channel_kind kind)
{
    struct client *client = request->replies->client;
    if (!are_accepted(client, args, kind))
        return HANDLED_FAILED;
    /* A refused command subscribes to nothing, so it is tried on a copy. */
    struct channels trial = channels_copy(&client->channels);
    bool fits = true;
    for (uint32_t i = 0; i < args->left && fits; i++)
        fits = channels_add(&trial, (struct channel_entry){kind, args->at[i].value});
    channels_release(&trial);
    if (!fits) {
        buf_printf(args->error, "a connection may subscribe to %u channels of up to %u bytes each",
                   CHANNELS_MAX, CHANNEL_LEN_MAX);
        return HANDLED_FAILED;
    }
    for (uint32_t i = 0; i < args->left; i++) {
        channels_add(&client->channels, (struct channel_entry){kind, args->at[i].value});
        confirm(request, kind == CHANNEL_PATTERN ? "psubscribe" : "subscribe", &args->at[i].value);
    }
    return HANDLED_DONE;
}

static enum handled unsubscribe(struct request *request, struct args *args, enum channel_kind kind)
{
    struct client *client = request->replies->client;
    const char *word = kind == CHANNEL_PATTERN ? "punsubscribe" : "unsubscribe";
    if (!are_accepted(client, args, kind))
        return HANDLED_FAILED;
    if (args->left == 0)
        unsubscribe_all(request, kind, word);
    for (uint32_t i = 0; i < args->left; i++) {
        channels_remove(&client->channels, (struct channel_entry){kind, args->at[i].value});
        confirm(request, word, &args->at[i].value);
    }
    return HANDLED_DONE;
}

static void unsubscribe_all(struct request *request, enum channel_kind kind, const char *word)
{
    struct channels *channels = &request->replies->client->channels;
    struct channels before = channels_copy(channels);
    struct channel_entry entry;
    for (size_t offset = 0; channels_next(&before, &offset, &entry);) {
        if (entry.kind != kind)
            continue;
        channels_remove(channels, entry);
        confirm(request, word, &entry.text);
    }
    if (channels->count == before.count)
        confirm(request, word, NULL);
    channels_release(&before);
}

/* Applications must go on learning that there is no Pub/Sub, so their channels get the error of an
 * unknown command. The sentinel port takes any, as Redis Sentinel does. */
static bool are_accepted(const struct client *client, const struct args *args,
                         enum channel_kind kind)
{
    for (uint32_t i = 0; i < args->left; i++) {
        const struct channel_entry entry = {kind, args->at[i].value};
        if (args->at[i].type != RESP_STRING ||
            !(client->at_sentinel_port || is_for_sentinel(entry))) {
            command_print_unknown(args->error, args->at - 1, args->left + 1);
            return false;
        }
    }
    return true;
}

/* node-redis also asks for "switch-master", which matches none of Sentinel's channels. */
static bool is_for_sentinel(struct channel_entry entry)
{
    static const char *const starts[] = {"+", "-", "[-+]", "[+-]", "switch-master"};
    static const char *const published[] = {PUBSUB_SWITCH_MASTER, PUBSUB_NODE_NEW, PUBSUB_NODE_DOWN,
                                            PUBSUB_NODE_UP};
    for (size_t i = 0; i < sizeof starts / sizeof *starts; i++) {
        const size_t len = strlen(starts[i]);
        if (entry.text.len >= len && memcmp(entry.text.ptr, starts[i], len) == 0)
            return true;
    }
    for (size_t i = 0; i < sizeof published / sizeof *published; i++) {
        if (entry.text.len <= CHANNEL_LEN_MAX &&
            channel_entry_matches(entry, span_str(published[i])))
            return true;
    }
    return false;
}

/* Confirms one change of the subscriptions. `text` is the channel, or NULL if there was none. */
static void confirm(struct request *request, const char *word, const struct span *text)
{
    struct buf *out = request_out(request);
    resp_push(out, request->proto, 3);
    resp_bulk_str(out, word);
    if (text != NULL)
        resp_bulk(out, *text);
    else
        resp_null(out, request->proto);
    resp_number(out, request->replies->client->channels.count);
}

/* Carries a subscription's events to a browser. Its connection's thread waits for them; what has
 * come meanwhile goes as one message, and is acknowledged when the browser's socket has taken it.
 * Where a filter passes over events, the positions go as a message of their own kind. */
#include "webd/follow.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/assert.h"
#include "common/buf.h"
#include "proto/client/push.h"
#include "webd/answer.h"

/* So often something is sent: else nobody notices that the browser has left. */
#define QUIET_MS_MAX 5000
#define BATCH_EVENTS 200u
#define BLOCK_BYTES  65536u

struct follower {
    struct resp_client *netd;
    char subscription[64];
    long long cursor; /* of the last event in text; -1: none */
    struct buf text;  /* on its way to the browser */
    size_t sent;
};

static ssize_t next_bytes(void *ctx, uint64_t position, char *to, size_t max);
static bool gather(struct follower *follower);
static bool take(struct follower *follower, struct span reply, json_t *events, json_t *positions);
static void put_message(struct follower *follower, const char *head, json_t *content);
static void acknowledge(struct follower *follower);
static void end(void *ctx);

enum MHD_Result follow(struct MHD_Connection *connection, struct resp_client *netd,
                       const json_t *command)
{
    netd_send(netd, command);
    struct span reply;
    struct resp_item id = {.text = span_str("netd doesn't answer")};
    if (!netd_receive(netd, &reply) || resp_item_next(&reply, &id) != ERR_OK || id.type != '$') {
        char *text = strndup((const char *)id.text.ptr, id.text.len);
        ASSERT(text != NULL);
        enum MHD_Result result = answer_error(connection, MHD_HTTP_BAD_REQUEST, text);
        free(text);
        netd_close(netd);
        return result;
    }
    struct follower *follower = calloc(1, sizeof *follower);
    ASSERT(follower != NULL);
    follower->netd = netd;
    follower->cursor = -1;
    snprintf(follower->subscription, sizeof follower->subscription, "%.*s", (int)id.text.len,
             (const char *)id.text.ptr);
    buf_printf(&follower->text, ": it begins\n\n"); /* the browser knows at once that it works */
    return answer(connection, MHD_HTTP_OK, "text/event-stream",
                  MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, BLOCK_BYTES, next_bytes,
                                                    follower, end));
}

static ssize_t next_bytes(void *ctx, uint64_t position, char *to, size_t max)
{
    (void)position;
    struct follower *follower = ctx;
    if (follower->sent == follower->text.len) {
        acknowledge(follower);
        buf_clear(&follower->text, BLOCK_BYTES);
        follower->sent = 0;
        if (!gather(follower))
            return MHD_CONTENT_READER_END_OF_STREAM;
    }
    size_t rest = follower->text.len - follower->sent, len = rest < max ? rest : max;
    memcpy(to, follower->text.ptr + follower->sent, len);
    follower->sent += len;
    return (ssize_t)len;
}

/* The next message: waits for one event, and takes those that are there, too. */
static bool gather(struct follower *follower)
{
    json_t *events = json_array(), *positions = json_object();
    struct span reply;
    int wait_ms = QUIET_MS_MAX;
    while (json_array_size(events) < BATCH_EVENTS && resp_client_wait(follower->netd, wait_ms)) {
        if (!netd_receive(follower->netd, &reply)) {
            json_decref(events);
            json_decref(positions);
            return false;
        }
        if (take(follower, reply, events, positions))
            wait_ms = 0;
    }
    if (json_array_size(events) > 0)
        put_message(follower, "", events);
    if (json_object_size(positions) > 0)
        put_message(follower, "event: position\n", positions);
    if (follower->text.len == 0)
        buf_printf(&follower->text, ": quiet\n\n");
    json_decref(events);
    json_decref(positions);
    return true;
}

/* False: it is neither an event nor a position, but EACK's answer. */
static bool take(struct follower *follower, struct span reply, json_t *events, json_t *positions)
{
    const struct push push = push_read(reply);
    if (push.kind == PUSH_EVENT) {
        follower->cursor = (long long)push.cursor;
        json_array_append_new(events, netd_reply_json(push.content, LIVE_BYTES_MAX));
    } else if (push.kind == PUSH_POSITION) {
        /* A stream or `$all` has only one: the page knows its name. */
        char source[24] = "stream";
        if (push.is_of_partition)
            snprintf(source, sizeof source, "%lu", resp_text_number(push.source));
        json_object_set_new(positions, source, netd_reply_json(push.content, LIVE_BYTES_MAX));
    }
    return push.kind != PUSH_OTHER;
}

static void put_message(struct follower *follower, const char *head, json_t *content)
{
    char *text = json_dumps(content, JSON_COMPACT);
    ASSERT(text != NULL);
    buf_printf(&follower->text, "%sdata: %s\n\n", head, text);
    free(text);
}

static void acknowledge(struct follower *follower)
{
    if (follower->cursor >= 0)
        client_acknowledge(follower->netd, span_str(follower->subscription),
                           (uint64_t)follower->cursor);
    follower->cursor = -1;
}

static void end(void *ctx)
{
    struct follower *follower = ctx;
    netd_close(follower->netd);
    buf_release(&follower->text);
    free(follower);
}

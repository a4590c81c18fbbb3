/* Carries a subscription's events to a browser. Its connection's thread waits for them; what has
 * come meanwhile goes as one message, and is acknowledged when the browser's socket has taken it.
 * Where a filter passes over events, the positions go as a message of their own kind. */
#include "webd/follow.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/assert.h"
#include "common/buf.h"
#include "webd/answer.h"

/* So often something is sent: else nobody notices that the browser has left. */
#define QUIET_MS_MAX 5000
#define BATCH_EVENTS 200u
#define BLOCK_BYTES  65536u

struct follower {
    redisContext *netd;
    char subscription[64];
    long long cursor; /* of the last event in text; -1: none */
    struct buf text;  /* on its way to the browser */
    size_t sent;
};

static ssize_t next_bytes(void *ctx, uint64_t position, char *to, size_t max);
static bool gather(struct follower *follower);
static bool take(struct follower *follower, const redisReply *push, json_t *events,
                 json_t *positions);
static void put_message(struct follower *follower, const char *head, json_t *content);
static bool next_reply(redisContext *netd, int wait_ms, redisReply **ret_reply);
static void acknowledge(struct follower *follower);
static void end(void *ctx);

enum MHD_Result follow(struct MHD_Connection *connection, redisContext *netd, const json_t *command)
{
    netd_send(netd, command);
    redisReply *reply = netd_receive(netd);
    if (reply == NULL || reply->type != REDIS_REPLY_STRING) {
        enum MHD_Result result =
            answer_error(connection, MHD_HTTP_BAD_REQUEST,
                         reply != NULL && reply->str != NULL ? reply->str : "netd doesn't answer");
        freeReplyObject(reply);
        redisFree(netd);
        return result;
    }
    struct follower *follower = calloc(1, sizeof *follower);
    ASSERT(follower != NULL);
    follower->netd = netd;
    follower->cursor = -1;
    snprintf(follower->subscription, sizeof follower->subscription, "%s", reply->str);
    freeReplyObject(reply);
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
    redisReply *reply;
    int wait_ms = QUIET_MS_MAX;
    while (json_array_size(events) < BATCH_EVENTS) {
        if (!next_reply(follower->netd, wait_ms, &reply)) {
            json_decref(events);
            json_decref(positions);
            return false;
        }
        if (reply == NULL)
            break;
        if (take(follower, reply, events, positions))
            wait_ms = 0;
        freeReplyObject(reply);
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
static bool take(struct follower *follower, const redisReply *push, json_t *events,
                 json_t *positions)
{
    if (push->type != REDIS_REPLY_ARRAY || push->elements != 4)
        return false;
    const redisReply *source = push->element[2], *last = push->element[3];
    if (strcmp(push->element[0]->str, "position") != 0) {
        follower->cursor = source->integer;
        json_array_append_new(events, netd_reply_json(last, LIVE_BYTES_MAX));
        return true;
    }
    char partition[24];
    snprintf(partition, sizeof partition, "%lld", source->integer);
    /* A stream or `$all` has only one: the page knows its name. */
    json_object_set_new(positions, source->type == REDIS_REPLY_INTEGER ? partition : "stream",
                        netd_reply_json(last, LIVE_BYTES_MAX));
    return true;
}

static void put_message(struct follower *follower, const char *head, json_t *content)
{
    char *text = json_dumps(content, JSON_COMPACT);
    ASSERT(text != NULL);
    buf_printf(&follower->text, "%sdata: %s\n\n", head, text);
    free(text);
}

/* *ret_reply is NULL where none comes in time. False: the connection has ended. */
static bool next_reply(redisContext *netd, int wait_ms, redisReply **ret_reply)
{
    void *reply = NULL;
    *ret_reply = NULL;
    while (redisGetReplyFromReader(netd, &reply) == REDIS_OK) {
        if (reply != NULL) {
            *ret_reply = reply;
            return true;
        }
        struct pollfd readable = {.fd = netd->fd, .events = POLLIN};
        if (poll(&readable, 1, wait_ms) == 0)
            return true;
        if (redisBufferRead(netd) != REDIS_OK)
            return false;
    }
    return false;
}

static void acknowledge(struct follower *follower)
{
    int done = 0;
    if (follower->cursor < 0)
        return;
    redisAppendCommand(follower->netd, "EACK %s %lld", follower->subscription, follower->cursor);
    while (!done && redisBufferWrite(follower->netd, &done) == REDIS_OK)
        ;
    follower->cursor = -1;
}

static void end(void *ctx)
{
    struct follower *follower = ctx;
    redisFree(follower->netd);
    buf_release(&follower->text);
    free(follower);
}

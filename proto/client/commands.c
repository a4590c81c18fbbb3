/* Sends commands to a node over a blocking connection, and looks into their replies. */
#include "proto/client/commands.h"

#include <inttypes.h>
#include <stdio.h>

static bool send_command(struct resp_client *client, const struct span words[], size_t count);

bool client_ask(struct resp_client *client, const struct span words[], size_t count,
                struct span *ret_reply)
{
    return send_command(client, words, count) && resp_client_read(client, ret_reply) == ERR_OK;
}

bool client_log_in(struct resp_client *client, unsigned protocol, struct client_login login,
                   struct span *ret_reply)
{
    const bool authenticates = login.user != NULL;
    const struct span words[] = {span_str("HELLO"), span_str(protocol == 2 ? "2" : "3"),
                                 span_str("AUTH"), span_str(authenticates ? login.user : ""),
                                 span_str(authenticates ? login.password : "")};
    return client_ask(client, words, authenticates ? 5 : 2, ret_reply);
}

void client_acknowledge(struct resp_client *client, struct span subscription, uint64_t cursor)
{
    char number[24];
    (void)snprintf(number, sizeof number, "%" PRIu64, cursor);
    const struct span words[] = {span_str("EACK"), subscription, span_str(number)};
    (void)send_command(client, words, 3);
}

struct span client_error_of(struct span reply)
{
    struct resp_item item;
    return resp_item_next(&reply, &item) == ERR_OK && item.type == '-' ? item.text : span_str("");
}

bool client_error_is(struct span reply, const char *code)
{
    const struct span error = client_error_of(reply);
    return error.len >= strlen(code) && memcmp(error.ptr, code, strlen(code)) == 0;
}

bool client_field_of(struct span reply, const char *name, struct resp_item *ret_value)
{
    struct resp_item head;
    struct resp_item key;
    if (resp_item_next(&reply, &head) != ERR_OK)
        return false;
    for (uint64_t i = 0; i < head.parts / 2 && resp_item_next(&reply, &key) == ERR_OK; i++) {
        struct resp_end end = {0};
        if (span_equal(key.text, span_str(name)))
            return resp_item_next(&reply, ret_value) == ERR_OK;
        if (resp_end_find(&end, reply) != ERR_OK)
            break;
        reply = span_of(reply.ptr + end.at, reply.len - end.at);
    }
    return false;
}

/* Sends a command, and wipes its buffer, which may have a password in it. */
static bool send_command(struct resp_client *client, const struct span words[], size_t count)
{
    struct buf command = {0};
    resp_command(&command, words, count);
    const bool sent = resp_client_send(client, buf_span(&command));
    explicit_bzero(command.ptr, command.len);
    buf_release(&command);
    return sent;
}

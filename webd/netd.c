/* Commands for netd, and its replies as JSON. */
#include "webd/netd.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/address.h"
#include "common/assert.h"

#define ARGUMENTS_MAX 64u

static redisContext *connect_netd(const struct config *config, int seconds_max,
                                  char ret_error[static 256]);
static redisReply *greet(redisContext *netd, const struct login *login);
static json_t *text_json(const char *text, size_t len, size_t bytes_max);
static json_t *hex_json(const char *text, size_t len, size_t bytes_max);

redisContext *netd_open(const struct config *config, const struct login *login, int seconds_max,
                        char ret_error[static 256], bool *ret_refused)
{
    *ret_refused = false;
    redisContext *netd = connect_netd(config, seconds_max, ret_error);
    if (netd == NULL)
        return NULL;
    redisReply *reply = greet(netd, login);
    /* Who gives no login may be refused here: each command will say so. */
    bool open = reply != NULL && (reply->type != REDIS_REPLY_ERROR || login->user[0] == '\0');
    *ret_refused = reply != NULL && !open && strncmp(reply->str, "WRONGPASS", 9) == 0;
    if (!open)
        snprintf(ret_error, 256, "%s", reply != NULL ? reply->str : "netd doesn't answer");
    freeReplyObject(reply);
    if (open)
        return netd;
    redisFree(netd);
    return NULL;
}

static redisContext *connect_netd(const struct config *config, int seconds_max,
                                  char ret_error[static 256])
{
    struct sockaddr_storage address;
    socklen_t len;
    char host[ADDRESS_TEXT_LEN];
    struct timeval limit = {.tv_sec = seconds_max};
    ASSERT(address_parse(config->network.client_address, &address, &len));
    bool v6 = address.ss_family == AF_INET6;
    int port = ntohs(v6 ? ((struct sockaddr_in6 *)&address)->sin6_port
                        : ((struct sockaddr_in *)&address)->sin_port);
    address_print((struct sockaddr *)&address, false, host);
    /* All addresses of the machine, [::] with or without those of IPv4. */
    bool any = strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
    const char *const hosts[] = {any ? "127.0.0.1" : host, any ? "::1" : NULL};
    for (unsigned i = 0; i < 2 && hosts[i] != NULL; i++) {
        redisContext *netd = redisConnectWithTimeout(hosts[i], port, limit);
        if (netd != NULL && netd->err == 0 && redisSetTimeout(netd, limit) == REDIS_OK)
            return netd;
        if (netd != NULL)
            redisFree(netd);
    }
    snprintf(ret_error, 256, "netd doesn't answer on %s port %d", hosts[0], port);
    return NULL;
}

/* Whatever network.default_protocol is, hiredis gets the one that each of its versions reads. */
static redisReply *greet(redisContext *netd, const struct login *login)
{
    return login->user[0] == '\0'
               ? redisCommand(netd, "HELLO 2")
               : redisCommand(netd, "HELLO 2 AUTH %s %s", login->user, login->password);
}

bool netd_is_open(const struct config *config)
{
    char error[256];
    bool refused;
    redisContext *netd = netd_open(config, &(struct login){0}, NETD_S_MAX, error, &refused);
    redisReply *reply = netd != NULL ? redisCommand(netd, "ACL WHOAMI") : NULL;
    /* Who may not even ask this is somebody, too. */
    bool open = reply != NULL && (reply->type != REDIS_REPLY_ERROR ||
                                  strncmp(reply->str, "NOPERM", strlen("NOPERM")) == 0);
    freeReplyObject(reply);
    if (netd != NULL)
        redisFree(netd);
    return open;
}

bool netd_is_command(const json_t *json)
{
    size_t count = json_array_size(json);
    for (size_t i = 0; i < count; i++) {
        if (!json_is_string(json_array_get(json, i)))
            return false;
    }
    return count > 0 && count <= ARGUMENTS_MAX;
}

void netd_send(redisContext *netd, const json_t *command)
{
    const char *arguments[ARGUMENTS_MAX];
    size_t lens[ARGUMENTS_MAX], count = json_array_size(command);
    ASSERT(count <= ARGUMENTS_MAX);
    for (size_t i = 0; i < count; i++) {
        arguments[i] = json_string_value(json_array_get(command, i));
        lens[i] = json_string_length(json_array_get(command, i));
    }
    redisAppendCommandArgv(netd, (int)count, arguments, lens);
}

redisReply *netd_receive(redisContext *netd)
{
    void *reply = NULL;
    return netd->err == 0 && redisGetReply(netd, &reply) == REDIS_OK ? reply : NULL;
}

char *netd_event_text(redisContext *netd, const char *event_id, const char *field, size_t *ret_len)
{
    redisReply *event = redisCommand(netd, "EGET %s", event_id);
    char *text = NULL;
    /* Names and values in turn. The text is taken out of the reply: it may be large. */
    for (size_t i = 0; text == NULL && event != NULL && i + 1 < event->elements; i += 2) {
        redisReply *name = event->element[i], *value = event->element[i + 1];
        if (name->type != REDIS_REPLY_STRING || value->type != REDIS_REPLY_STRING ||
            strcmp(name->str, field) != 0)
            continue;
        text = value->str;
        *ret_len = value->len;
        value->str = NULL;
    }
    freeReplyObject(event);
    return text;
}

bool netd_ask_positions(redisContext *netd, bool *ret_on)
{
    redisReply *hello = redisCommand(netd, "HELLO");
    bool answered = hello != NULL && hello->type == REDIS_REPLY_ARRAY;
    *ret_on = false;
    for (size_t i = 0; answered && i + 1 < hello->elements; i += 2) {
        if (strcmp(hello->element[i]->str, "positions") == 0)
            *ret_on = strcmp(hello->element[i + 1]->str, "on") == 0;
    }
    freeReplyObject(hello);
    return answered;
}

bool netd_is_info(const json_t *command)
{
    return strcasecmp(json_string_value(json_array_get(command, 0)), "INFO") == 0;
}

json_t *netd_reply_json(const redisReply *reply, size_t bytes_max)
{
    json_t *json;
    switch (reply->type) {
    case REDIS_REPLY_INTEGER:
        json = json_integer(reply->integer);
        break;
    case REDIS_REPLY_NIL:
        json = json_null();
        break;
    case REDIS_REPLY_ERROR:
        json = json_pack("{s:o}", "error", text_json(reply->str, reply->len, bytes_max));
        break;
    case REDIS_REPLY_ARRAY:
        json = json_array();
        for (size_t i = 0; i < reply->elements; i++)
            json_array_append_new(json, netd_reply_json(reply->element[i], bytes_max));
        break;
    default:
        json = text_json(reply->str, reply->len, bytes_max);
    }
    ASSERT(json != NULL);
    return json;
}

static json_t *text_json(const char *text, size_t len, size_t bytes_max)
{
    json_t *json = NULL;
    if (len <= bytes_max) {
        json = json_stringn(text, len);
        return json != NULL ? json : hex_json(text, len, bytes_max);
    }
    /* The cut may fall into a character of up to 4 bytes. */
    for (size_t cut = bytes_max; json == NULL && cut > bytes_max - 4; cut--)
        json = json_stringn(text, cut);
    if (json == NULL)
        return hex_json(text, len, bytes_max);
    return json_pack("{s:o, s:I}", "text", json, "bytes", (json_int_t)len);
}

static json_t *hex_json(const char *text, size_t len, size_t bytes_max)
{
    static const char digits[] = "0123456789abcdef";
    size_t shown = len < bytes_max / 16 ? len : bytes_max / 16;
    char *hex = malloc(2 * shown + 1);
    ASSERT(hex != NULL);
    for (size_t i = 0; i < shown; i++) {
        hex[2 * i] = digits[(uint8_t)text[i] >> 4];
        hex[2 * i + 1] = digits[(uint8_t)text[i] & 15];
    }
    json_t *json = json_pack("{s:s%, s:I}", "hex", hex, 2 * shown, "bytes", (json_int_t)len);
    free(hex);
    return json;
}

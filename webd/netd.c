/* Commands for netd, and its replies as JSON. */
#include "webd/netd.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/address.h"
#include "common/assert.h"

#define ARGUMENTS_MAX 64u

static bool connect_netd(struct resp_client *netd, const struct config *config, int seconds_max,
                         char ret_error[static 256]);
static json_t *take_json(struct span *rest, size_t bytes_max);
static json_t *text_json(const char *text, size_t len, size_t bytes_max);
static json_t *hex_json(const char *text, size_t len, size_t bytes_max);

struct resp_client *netd_open(const struct config *config, const struct login *login,
                              int seconds_max, char ret_error[static 256], bool *ret_refused)
{
    struct resp_client *netd = calloc(1, sizeof *netd);
    ASSERT(netd != NULL);
    *ret_refused = false;
    if (!connect_netd(netd, config, seconds_max, ret_error)) {
        free(netd);
        return NULL;
    }
    const char *user = login->user[0] != '\0' ? login->user : NULL;
    struct span reply;
    bool answered = client_log_in(netd, 2, (struct client_login){user, login->password}, &reply);
    struct span error = answered ? client_error_of(reply) : span_str("netd doesn't answer");
    /* Who gives no login may be refused here: each command will say so. */
    if (answered && (error.len == 0 || user == NULL))
        return netd;
    *ret_refused = answered && client_error_is(reply, "WRONGPASS");
    snprintf(ret_error, 256, "%.*s", (int)error.len, (const char *)error.ptr);
    netd_close(netd);
    return NULL;
}

static bool connect_netd(struct resp_client *netd, const struct config *config, int seconds_max,
                         char ret_error[static 256])
{
    struct sockaddr_storage address;
    socklen_t len;
    char host[ADDRESS_TEXT_LEN], target[ADDRESS_TEXT_LEN];
    ASSERT(address_parse(config->network.client_address, &address, &len));
    uint16_t port = address_port(config->network.client_address);
    address_print((struct sockaddr *)&address, false, host);
    /* All addresses of the machine, [::] with or without those of IPv4. */
    bool any = address_is_any(config->network.client_address);
    const char *const hosts[] = {any ? "127.0.0.1" : host, any ? "::1" : NULL};
    for (unsigned i = 0; i < 2 && hosts[i] != NULL; i++) {
        address_join(hosts[i], port, target);
        if (resp_client_open_within(netd, target, (unsigned)seconds_max * 1000) == 0)
            return true;
    }
    snprintf(ret_error, 256, "netd doesn't answer on %s port %d", hosts[0], port);
    return false;
}

void netd_close(struct resp_client *netd)
{
    resp_client_close(netd);
    free(netd);
}

bool netd_ask_open(const struct config *config, bool *ret_is_open)
{
    char error[256];
    bool refused;
    struct span reply;
    struct resp_client *netd = netd_open(config, &(struct login){0}, NETD_S_MAX, error, &refused);
    if (netd == NULL)
        return false;
    bool known = client_ask(netd, (struct span[]){span_str("ACL"), span_str("WHOAMI")}, 2, &reply);
    /* Who may not even ask this is somebody, too. */
    *ret_is_open = known && (client_error_of(reply).len == 0 || client_error_is(reply, "NOPERM"));
    known = known && (*ret_is_open || client_error_is(reply, "NOAUTH"));
    netd_close(netd);
    return known;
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

void netd_send(struct resp_client *netd, const json_t *command)
{
    struct buf bytes = {0};
    resp_command_head(&bytes, json_array_size(command));
    for (size_t i = 0; i < json_array_size(command); i++) {
        const json_t *word = json_array_get(command, i);
        resp_command_add(&bytes, span_of(json_string_value(word), json_string_length(word)));
    }
    (void)resp_client_send(netd, buf_span(&bytes)); /* the next read says so */
    buf_release(&bytes);
}

bool netd_receive(struct resp_client *netd, struct span *ret_reply)
{
    if (netd->fd >= 0 && resp_client_read(netd, ret_reply) == ERR_OK)
        return true;
    resp_client_close(netd); /* a late reply would be taken for the next command's */
    return false;
}

char *netd_event_text(struct resp_client *netd, const char *event_id, const char *field,
                      size_t *ret_len, char ret_error[static 256])
{
    struct span event;
    struct resp_item value;
    struct buf text = {0};
    bool answered =
        client_ask(netd, (struct span[]){span_str("EGET"), span_str(event_id)}, 2, &event);
    struct span error = answered ? client_error_of(event) : span_str("netd doesn't answer");
    bool is_absent =
        answered && (client_error_is(event, "INVALIDARG") || client_error_is(event, "NOPERM"));
    ret_error[0] = '\0';
    if (error.len > 0 && !is_absent)
        snprintf(ret_error, 256, "%.*s", (int)error.len, (const char *)error.ptr);
    if (error.len > 0 || !client_field_of(event, field, &value) || value.type != '$')
        return NULL;
    buf_append_span(&text, value.text);
    buf_append_zeros(&text, 1);
    *ret_len = value.text.len;
    return (char *)text.ptr;
}

bool netd_is_info(const json_t *command)
{
    return strcasecmp(json_string_value(json_array_get(command, 0)), "INFO") == 0;
}

json_t *netd_reply_json(struct span reply, size_t bytes_max)
{
    return take_json(&reply, bytes_max);
}

static json_t *take_json(struct span *rest, size_t bytes_max)
{
    struct resp_item item;
    if (resp_item_next(rest, &item) != ERR_OK || item.type == RESP_ITEM_NULL)
        return json_null();
    const char *text = (const char *)item.text.ptr;
    json_t *json;
    switch (item.type) {
    case ':':
        json = json_integer(strtoll(text, NULL, 10)); /* it ends with its line */
        break;
    case '-':
        json = json_pack("{s:o}", "error", text_json(text, item.text.len, bytes_max));
        break;
    case '*':
        json = json_array();
        for (uint64_t i = 0; i < item.parts; i++)
            json_array_append_new(json, take_json(rest, bytes_max));
        break;
    default:
        json = text_json(text, item.text.len, bytes_max);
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

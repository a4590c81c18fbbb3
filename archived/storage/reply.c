/* Parses replies: expat reads the XML, and jansson the JSON.
 *
 * Servers differ in the order of fields, so a listed item is reported at its closing tag. Long
 * texts are cut. */
#include "archived/storage/reply.h"

#include <expat.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <time.h>

#include "common/assert.h"
#include "common/lines.h"

/* A text quotes a secret if they share this many bytes in a row, which chance doesn't explain. */
#define QUOTE_LEN    16U
#define ROLE_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_+=,.@-"

/* The callback for the end of an XML element. The root's depth is 1. */
typedef void element_fn(void *ctx, unsigned depth, const char *name, const char *text);

struct walk {
    XML_Parser parser;
    element_fn *on_element;
    void *ctx;
    unsigned depth;
    struct buf text; /* the text since the last tag */
};

struct parsing {
    struct reply *reply;
    struct reply_item item;
};

enum part { PART_ID, PART_SECRET, PART_TOKEN, PART_END, PARTS };

static const char *const xml_parts[PARTS] = {"AccessKeyId", "SecretAccessKey", "SessionToken",
                                             "Expiration"};
static const char *const json_parts[PARTS] = {"AccessKeyId", "SecretAccessKey", "Token",
                                              "Expiration"};

static bool walk_xml(struct span xml, element_fn *on_element, void *ctx);
static json_t *load_json(struct span body);
static const char *json_text(const json_t *object, const char *name);
static const char *json_text_any_case(json_t *object, const char *name);
static uint64_t parse_time(const char *text);

/* --- Listings and errors --- */

static void end_item_field(struct reply_item *item, const char *name, const char *text)
{
    if (strcmp(name, "Key") == 0 || strcmp(name, "Prefix") == 0)
        (void)snprintf(item->key, sizeof item->key, "%s", text);
    else if (strcmp(name, "Size") == 0)
        item->bytes = strtoull(text, NULL, 10);
    else if (strcmp(name, "LastModified") == 0)
        item->modified_ms = parse_time(text);
    else if (strcmp(name, "StorageClass") == 0)
        item->is_cold = strcmp(text, "GLACIER") == 0 || strcmp(text, "DEEP_ARCHIVE") == 0;
    else if (strcmp(name, "IsLatest") == 0)
        item->is_latest = strcmp(text, "true") == 0;
}

/* Copies a known field into the reply. STS wraps its errors in one more element, hence the depth of
 * 3. */
static void end_field(struct reply *reply, unsigned depth, const char *name, const char *text)
{
    const struct {
        const char *name;
        unsigned depth_max;
        char *to;
        size_t size;
    } fields[] = {{"Code", 3, reply->code, sizeof reply->code},
                  {"Message", 3, reply->message, sizeof reply->message},
                  {"IsTruncated", 2, reply->is_truncated, sizeof reply->is_truncated},
                  {"NextContinuationToken", 2, reply->token, sizeof reply->token},
                  {"NextKeyMarker", 2, reply->token, sizeof reply->token},
                  {"NextVersionIdMarker", 2, reply->version_id, sizeof reply->version_id},
                  {"Status", 2, reply->status, sizeof reply->status}};
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        if (depth <= fields[i].depth_max && strcmp(name, fields[i].name) == 0)
            (void)snprintf(fields[i].to, fields[i].size, "%s", text);
    }
}

static void on_reply_element(void *ctx, unsigned depth, const char *name, const char *text)
{
    struct parsing *parsing = ctx;
    struct reply *reply = parsing->reply;
    struct reply_item *item = &parsing->item;
    if (depth == 1) {
        (void)snprintf(reply->root, sizeof reply->root, "%s", name);
        return;
    }
    end_field(reply, depth, name, text);
    if (depth == 3)
        end_item_field(item, name, text);
    if (depth != 2)
        return;
    item->is_delete_marker = strcmp(name, "DeleteMarker") == 0;
    if (reply->on_item != NULL &&
        (item->is_delete_marker || strcmp(name, "Version") == 0 || strcmp(name, "Contents") == 0 ||
         strcmp(name, "CommonPrefixes") == 0))
        reply->on_item(reply->ctx, item);
    *item = (struct reply_item){0};
}

bool reply_parse(struct span xml, struct reply *reply)
{
    return walk_xml(xml, on_reply_element, &(struct parsing){.reply = reply});
}

static bool quotes(const char *text, struct span secret)
{
    const size_t len = min_u64(secret.len, QUOTE_LEN);
    const size_t end = strlen(text);
    for (size_t at = 0; len > 0 && at + len <= end; at++) {
        if (memmem(secret.ptr, secret.len, text + at, len) != NULL)
            return true;
    }
    return false;
}

void reply_parse_error(struct span body, struct span secret, struct reply *reply)
{
    json_t *json = load_json(body);
    if (json == NULL) {
        (void)reply_parse(body, reply);
    } else {
        (void)snprintf(reply->code, sizeof reply->code, "%s", json_text_any_case(json, "code"));
        (void)snprintf(reply->message, sizeof reply->message, "%s",
                       json_text_any_case(json, "message"));
        json_decref(json);
    }
    reply_hide(reply, secret);
}

/* Returns the title of a page, and of any other body all of it. */
static struct span words_of(struct span body)
{
    static const char tag[] = "<title>";
    while (body.len > 0 && body.ptr[0] <= ' ')
        body = span_of(body.ptr + 1, body.len - 1);
    if (body.len > 0 && body.ptr[0] == '<') {
        const uint8_t *title = memmem(body.ptr, body.len, tag, strlen(tag));
        if (title == NULL)
            return span_str("");
        title += strlen(tag);
        const uint8_t *end = memchr(title, '<', body.len - (size_t)(title - body.ptr));
        body = span_of(title, end != NULL ? (size_t)(end - title) : 0);
    }
    while (body.len > 0 && body.ptr[body.len - 1] <= ' ')
        body.len--;
    return body;
}

void reply_parse_refusal(struct span body, struct span secret, struct reply *reply)
{
    reply_parse_error(body, span_str(""), reply);
    const struct span words = words_of(body);
    if (reply->code[0] == '\0' && reply->message[0] == '\0' && words.len > 0)
        (void)snprintf(reply->message, sizeof reply->message, "%.*s",
                       (int)min_u64(words.len, sizeof reply->message), (const char *)words.ptr);
    reply_hide(reply, secret);
}

void reply_hide(struct reply *reply, struct span secret)
{
    /* Callers decide by the code, so a short secret, which a word may contain, doesn't hide it. */
    if (secret.len >= QUOTE_LEN && quotes(reply->code, secret))
        reply->code[0] = '\0';
    if (quotes(reply->message, secret))
        reply->message[0] = '\0';
}

/* --- Credentials --- */

static void set_part(struct buf *part, const char *text)
{
    secret_release(part);
    buf_append(part, text, strlen(text) + 1);
}

/* STS nests the credentials' fields in the elements Response, Result and Credentials. */
static void on_credentials_element(void *ctx, unsigned depth, const char *name, const char *text)
{
    struct buf *parts = ctx;
    for (unsigned i = 0; i < PARTS && depth == 4; i++) {
        if (strcmp(name, xml_parts[i]) == 0)
            set_part(&parts[i], text);
    }
}

bool reply_parse_credentials(struct span body, struct credentials *credentials,
                             uint64_t *ret_end_ms)
{
    struct buf parts[PARTS] = {0};
    json_t *json = load_json(body);
    for (unsigned i = 0; i < PARTS; i++)
        set_part(&parts[i], json_text(json, json_parts[i]));
    const bool is_parsed = json != NULL || walk_xml(body, on_credentials_element, parts);
    const uint64_t end_ms = parse_time((char *)parts[PART_END].ptr);
    const bool is_complete = is_parsed && end_ms != 0 &&
                             credentials_set(credentials, span_str((char *)parts[PART_ID].ptr),
                                             span_str((char *)parts[PART_SECRET].ptr),
                                             span_str((char *)parts[PART_TOKEN].ptr));
    if (is_complete)
        *ret_end_ms = end_ms;
    json_decref(json);
    for (unsigned i = 0; i < PARTS; i++)
        secret_release(&parts[i]);
    return is_complete;
}

struct span reply_role_name(struct span body)
{
    const struct span none = span_str("");
    const struct span line = body.len > 0 ? lines_take(&body) : none;
    for (size_t i = 0; i < line.len; i++) {
        if (memchr(ROLE_LETTERS, line.ptr[i], sizeof ROLE_LETTERS - 1) == NULL)
            return none;
    }
    return line;
}

/* --- Syntax --- */

static void on_start(void *ctx, const char *name, const char **attributes)
{
    (void)name, (void)attributes;
    struct walk *walk = ctx;
    walk->text.len = 0;
    walk->depth++;
}

static void on_text(void *ctx, const char *text, int len)
{
    buf_append(&((struct walk *)ctx)->text, text, (size_t)len);
}

static void on_end(void *ctx, const char *name)
{
    struct walk *walk = ctx;
    buf_append_zeros(&walk->text, 1);
    walk->on_element(walk->ctx, walk->depth--, name, (char *)walk->text.ptr);
    walk->text.len = 0;
}

/* Refuses a DOCTYPE, because its entities could expand a small reply to a huge one. */
static void on_doctype(void *ctx, const char *name, const char *system, const char *public,
                       int has_subset)
{
    (void)name, (void)system, (void)public, (void)has_subset;
    XML_StopParser(((struct walk *)ctx)->parser, XML_FALSE);
}

static bool walk_xml(struct span xml, element_fn *on_element, void *ctx)
{
    struct walk walk = {.parser = XML_ParserCreate(NULL), .on_element = on_element, .ctx = ctx};
    ASSERT(walk.parser != NULL);
    XML_SetUserData(walk.parser, &walk);
    XML_SetElementHandler(walk.parser, on_start, on_end);
    XML_SetCharacterDataHandler(walk.parser, on_text);
    XML_SetStartDoctypeDeclHandler(walk.parser, on_doctype);
    const bool is_xml =
        xml.len > 0 && xml.len <= INT32_MAX &&
        XML_Parse(walk.parser, (const char *)xml.ptr, (int)xml.len, XML_TRUE) == XML_STATUS_OK;
    XML_ParserFree(walk.parser);
    secret_release(&walk.text);
    return is_xml;
}

/* Returns NULL if the body isn't JSON. */
static json_t *load_json(struct span body)
{
    return body.len > 0 ? json_loadb((const char *)body.ptr, body.len, 0, NULL) : NULL;
}

/* Returns "" if there is no such string, or no object. */
static const char *json_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

/* The agent of ECS writes "message" where IMDS writes "Message". */
static const char *json_text_any_case(json_t *object, const char *name)
{
    for (void *at = json_object_iter(object); at != NULL; at = json_object_iter_next(object, at)) {
        if (strcasecmp(json_object_iter_key(at), name) == 0)
            return json_text(object, json_object_iter_key(at));
    }
    return "";
}

/* Parses a time such as 2026-12-30T04:32:39.123Z, or one with an offset such as +02:00. Returns
 * milliseconds since 1970, cut to whole seconds, or 0 if the text is no time. */
static uint64_t parse_time(const char *text)
{
    struct tm time = {0};
    const char *rest = strptime(text, "%Y-%m-%dT%H:%M:%S", &time);
    if (rest == NULL)
        return 0;
    (void)strptime(rest + strspn(rest, ".0123456789"), "%z", &time);
    const long offset_s = time.tm_gmtoff;
    const time_t seconds = timegm(&time) - offset_s;
    return seconds > 0 ? (uint64_t)seconds * 1000 : 0;
}

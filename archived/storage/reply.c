/* expat does the XML. Servers differ in the order of fields, so an item is told at its end. */
#include "archived/storage/reply.h"

#include <expat.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "common/assert.h"

struct parsing {
    XML_Parser parser;
    struct reply *reply;
    unsigned depth;
    char text[REPLY_TEXT_SIZE]; /* of the element that is open; longer ones are cut */
    size_t len;
    struct reply_item item;
};

/* 2026-12-30T04:32:39.123Z */
static uint64_t parse_time(const char *text)
{
    struct tm utc = {0};
    const char *rest = strptime(text, "%Y-%m-%dT%H:%M:%S", &utc);
    const time_t seconds = rest != NULL ? timegm(&utc) : 0;
    return seconds > 0 ? (uint64_t)seconds * 1000 : 0;
}

static void on_start(void *ctx, const char *name, const char **attributes)
{
    (void)attributes;
    struct parsing *parsing = ctx;
    parsing->len = 0;
    if (++parsing->depth == 1)
        (void)snprintf(parsing->reply->root, REPLY_TEXT_SIZE, "%s", name);
    if (parsing->depth == 2)
        parsing->item = (struct reply_item){0};
}

static void on_text(void *ctx, const char *text, int len)
{
    struct parsing *parsing = ctx;
    const size_t taken = min_u64((size_t)len, REPLY_TEXT_SIZE - 1 - parsing->len);
    memcpy(parsing->text + parsing->len, text, taken);
    parsing->len += taken;
}

static void end_item_field(struct reply_item *item, const char *name, const char *text)
{
    if (strcmp(name, "Key") == 0 || strcmp(name, "Prefix") == 0)
        memcpy(item->key, text, strlen(text) + 1);
    else if (strcmp(name, "Size") == 0)
        item->bytes = strtoull(text, NULL, 10);
    else if (strcmp(name, "LastModified") == 0)
        item->modified_ms = parse_time(text);
    else if (strcmp(name, "StorageClass") == 0)
        item->is_cold = strcmp(text, "GLACIER") == 0 || strcmp(text, "DEEP_ARCHIVE") == 0;
}

static void on_end(void *ctx, const char *name)
{
    struct parsing *parsing = ctx;
    struct reply *reply = parsing->reply;
    const struct {
        const char *name;
        char *to;
    } fields[] = {{"Code", reply->code},
                  {"Message", reply->message},
                  {"IsTruncated", reply->is_truncated},
                  {"NextContinuationToken", reply->token},
                  {"Status", reply->status}};
    parsing->text[parsing->len] = '\0';
    if (parsing->depth == 3)
        end_item_field(&parsing->item, name, parsing->text);
    for (size_t i = 0; i < sizeof fields / sizeof *fields && parsing->depth == 2; i++) {
        if (strcmp(name, fields[i].name) == 0)
            memcpy(fields[i].to, parsing->text, parsing->len + 1);
    }
    if (parsing->depth == 2 && reply->on_item != NULL &&
        (strcmp(name, "Contents") == 0 || strcmp(name, "CommonPrefixes") == 0))
        reply->on_item(reply->ctx, &parsing->item);
    parsing->depth--;
}

/* Entities could make a small reply a huge one. */
static void on_doctype(void *ctx, const char *name, const char *system, const char *public,
                       int has_subset)
{
    (void)name, (void)system, (void)public, (void)has_subset;
    XML_StopParser(((struct parsing *)ctx)->parser, XML_FALSE);
}

bool reply_parse(struct span xml, struct reply *reply)
{
    struct parsing parsing = {.parser = XML_ParserCreate(NULL), .reply = reply};
    ASSERT(parsing.parser != NULL);
    XML_SetUserData(parsing.parser, &parsing);
    XML_SetElementHandler(parsing.parser, on_start, on_end);
    XML_SetCharacterDataHandler(parsing.parser, on_text);
    XML_SetStartDoctypeDeclHandler(parsing.parser, on_doctype);
    const bool is_xml =
        xml.len > 0 && xml.len <= INT32_MAX &&
        XML_Parse(parsing.parser, (const char *)xml.ptr, (int)xml.len, XML_TRUE) == XML_STATUS_OK;
    XML_ParserFree(parsing.parser);
    return is_xml;
}

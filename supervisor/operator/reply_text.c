/* redis-cli's two ways to print a reply. */
#include "supervisor/operator/reply_text.h"

#include "common/assert.h"
#include "common/utf8.h"
#include "proto/resp_reply.h"
#include "supervisor/operator/json_text.h"

static struct resp_item next(struct span *reply)
{
    struct resp_item item;
    enum err err = resp_item_next(reply, &item);
    ASSERT(err == ERR_OK); /* the reply is whole */
    return item;
}

static bool is_aggregate(char type)
{
    return type == '*' || type == '%' || type == '~' || type == '>';
}

static void print_quoted(struct span text, struct buf *out)
{
    static const char escaped[] = "\\\"\n\r\t\a\b", names[] = "\\\"nrtab";
    buf_append(out, "\"", 1);
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.ptr[i];
        const char *found = c != '\0' ? strchr(escaped, c) : NULL;
        if (found != NULL)
            buf_printf(out, "\\%c", names[found - escaped]);
        else if (c >= ' ' && c <= '~')
            buf_append(out, &c, 1);
        else
            buf_printf(out, "\\x%02x", c);
    }
    buf_append(out, "\"", 1);
}

static void print_scalar(const struct resp_item *item, struct buf *out)
{
    if (item->type == '$') {
        print_quoted(item->text, out);
    } else if (item->type == '#') {
        buf_printf(out, item->text.ptr[0] == 't' ? "(true)" : "(false)");
    } else if (item->type == RESP_ITEM_NULL) {
        buf_printf(out, "(nil)");
    } else {
        buf_printf(out, "%s",
                   item->type == '-'   ? "(error) "
                   : item->type == ':' ? "(integer) "
                   : item->type == ',' ? "(double) "
                                       : "");
        if (item->type == '-')
            utf8_put_visible(out, item->text); /* it may name streams */
        else
            buf_append_span(out, item->text);
    }
    buf_append(out, "\n", 1);
}

static unsigned digits(uint64_t number)
{
    unsigned count = 1;
    while (number >= 10) {
        number /= 10;
        count++;
    }
    return count;
}

/* indent: of all lines but the first. */
static void print_value(struct span *reply, unsigned indent, struct buf *out)
{
    struct resp_item item = next(reply);
    bool is_map = item.type == '%';
    if (!is_aggregate(item.type)) {
        print_scalar(&item, out);
        return;
    }
    if (item.parts == 0) {
        buf_printf(out, "(empty %s)\n", is_map ? "hash" : item.type == '~' ? "set" : "array");
        return;
    }
    uint64_t count = is_map ? item.parts / 2 : item.parts;
    unsigned width = digits(count), inner = indent + width + 2;
    for (uint64_t i = 0; i < count; i++) {
        buf_printf(out, "%*s%*lu%c ", i > 0 ? (int)indent : 0, "", (int)width, i + 1,
                   is_map             ? '#'
                   : item.type == '~' ? '~'
                                      : ')');
        print_value(reply, inner, out);
        if (!is_map)
            continue;
        struct span rest = *reply;
        struct resp_item value = next(&rest);
        out->len--; /* the line goes on behind the key */
        buf_printf(out, " => ");
        if (value.parts > 0)
            buf_printf(out, "\n%*s", (int)inner, "");
        print_value(reply, inner, out);
    }
}

void reply_print(struct span reply, struct buf *out)
{
    print_value(&reply, 0, out);
}

static void print_raw(struct span *reply, struct buf *out)
{
    struct resp_item item = next(reply);
    if (item.type == '#')
        buf_printf(out, item.text.ptr[0] == 't' ? "(true)" : "(false)");
    else if (!is_aggregate(item.type))
        buf_append_span(out, item.text);
    if (item.type == '-')
        buf_append(out, "\n", 1);
    for (uint64_t i = 0; i < item.parts; i++) {
        if (i > 0)
            buf_append(out, item.type == '%' && i % 2 == 1 ? " " : "\n", 1);
        print_raw(reply, out);
    }
}

void reply_print_raw(struct span reply, struct buf *out)
{
    print_raw(&reply, out);
    buf_append(out, "\n", 1);
}

/* is_name: of an object's member, which must be a text. */
static void print_json(struct span *reply, bool is_name, struct buf *out)
{
    struct resp_item item = next(reply);
    bool is_map = item.type == '%', is_error = item.type == '-';
    if (is_aggregate(item.type)) {
        buf_printf(out, is_map ? "{" : "[");
        for (uint64_t i = 0; i < item.parts; i++) {
            buf_printf(out, "%s", i == 0 ? "" : is_map && i % 2 == 1 ? ":" : ",");
            print_json(reply, is_map && i % 2 == 0, out);
        }
        buf_printf(out, is_map ? "}" : "]");
    } else if (item.type == RESP_ITEM_NULL) {
        buf_printf(out, "null");
    } else if (item.type == '#') {
        buf_printf(out, item.text.ptr[0] == 't' ? "true" : "false");
    } else if ((item.type == ':' || item.type == ',') && !is_name) {
        buf_append_span(out, item.text);
    } else {
        buf_printf(out, "%s", is_error ? "{\"error\":" : "");
        json_text_quote_any(item.text, out);
        buf_printf(out, "%s", is_error ? "}" : "");
    }
}

void reply_print_json(struct span reply, struct buf *out)
{
    print_json(&reply, false, out);
    buf_append(out, "\n", 1);
}

/* Parses a reply of ESCAN or EPSCAN: first the map's `has_more` and `next`, and then its `events`
 * one by one. */
#include "proto/client/scan_reply.h"

#include "common/utf8.h"

static enum err fail(struct buf *why);

enum err scan_reply_refusal(struct span reply, struct buf *why)
{
    struct span text = span_of(reply.ptr + 1, reply.len - 3); /* -text\r\n */
    utf8_put_visible(why, text);
    return memmem(text.ptr, text.len, "NOPERM", 6) == text.ptr ? ERR_DENIED : ERR_INVALID;
}

enum err scan_reply_begin(struct span reply, struct scan_reply *ret_scan, struct buf *why)
{
    struct resp_item map, key = {0}, value = {0};
    struct scan_reply scan = {0};
    if (reply.ptr[0] == '-')
        return scan_reply_refusal(reply, why);
    if (resp_item_next(&reply, &map) != ERR_OK || map.type != '%')
        return fail(why);
    for (uint64_t i = 0; i < map.parts / 2 && !span_equal(key.text, span_str("events")); i++) {
        if (resp_item_next(&reply, &key) != ERR_OK || resp_item_next(&reply, &value) != ERR_OK)
            return fail(why);
        if (span_equal(key.text, span_str("has_more")))
            scan.more = span_equal(value.text, span_str("t"));
        if (span_equal(key.text, span_str("next")))
            scan.next = resp_text_number(value.text);
    }
    scan.count = value.parts;
    scan.events = reply;
    *ret_scan = scan;
    return ERR_OK;
}

enum err scan_reply_next(struct scan_reply *scan, struct span ret_values[], unsigned count,
                         struct buf *why)
{
    struct resp_item event, value;
    if (scan->count == 0 || resp_item_next(&scan->events, &event) != ERR_OK || event.parts != count)
        return fail(why);
    for (unsigned i = 0; i < count; i++) {
        if (resp_item_next(&scan->events, &value) != ERR_OK)
            return fail(why);
        ret_values[i] = value.text;
    }
    scan->count--;
    return ERR_OK;
}

static enum err fail(struct buf *why)
{
    buf_printf(why, "the node's reply isn't one to a scan");
    return ERR_PROTOCOL;
}

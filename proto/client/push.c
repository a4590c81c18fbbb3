/* Parses what a subscription pushes to a client. An event is [message, subscription, cursor,
 * event], and a report of progress is [position, subscription, source, next]. */
#include "proto/client/push.h"

struct push push_read(struct span reply)
{
    struct resp_item head, kind, subscription, third, last;
    if (resp_item_next(&reply, &head) != ERR_OK || head.parts != 4 || head.type == '%' ||
        resp_item_next(&reply, &kind) != ERR_OK ||
        resp_item_next(&reply, &subscription) != ERR_OK || resp_item_next(&reply, &third) != ERR_OK)
        return (struct push){.kind = PUSH_OTHER};
    struct push push = {.kind = PUSH_OTHER, .subscription = subscription.text, .content = reply};
    if (span_equal(kind.text, span_str("message"))) {
        push.kind = PUSH_EVENT;
        push.cursor = resp_text_number(third.text);
    } else if (span_equal(kind.text, span_str("position")) &&
               resp_item_next(&reply, &last) == ERR_OK) {
        push.kind = PUSH_POSITION;
        push.source = third.text;
        push.is_of_partition = third.type == ':';
        push.next = resp_text_number(last.text);
    }
    return push;
}

bool push_values(const struct push *push, struct span ret_values[], unsigned count)
{
    struct span rest = push->content;
    struct resp_item item;
    if (push->kind != PUSH_EVENT || resp_item_next(&rest, &item) != ERR_OK || item.parts != count)
        return false;
    for (unsigned i = 0; i < count; i++) {
        if (resp_item_next(&rest, &item) != ERR_OK)
            return false;
        ret_values[i] = item.text;
    }
    return true;
}

/* Both kinds have four parts: message, subscription, cursor, event; and position, subscription,
 * source, next. */
#include "supervisor/operator/push.h"

struct push push_read(struct span reply, struct span ret_values[], unsigned count)
{
    static const struct push other = {.kind = PUSH_OTHER};
    struct resp_item head, kind, parts[3], value;
    if (resp_item_next(&reply, &head) != ERR_OK || head.type != '>' || head.parts != 4 ||
        resp_item_next(&reply, &kind) != ERR_OK)
        return other;
    for (unsigned i = 0; i < 3; i++) {
        if (resp_item_next(&reply, &parts[i]) != ERR_OK)
            return other;
    }
    if (span_equal(kind.text, span_str("position")))
        return (struct push){.kind = PUSH_POSITION,
                             .subscription = parts[0].text,
                             .source = parts[1].text,
                             .next = resp_text_number(parts[2].text)};
    if (!span_equal(kind.text, span_str("message")) || parts[2].parts != count)
        return other;
    for (unsigned i = 0; i < count; i++) {
        if (resp_item_next(&reply, &value) != ERR_OK)
            return other;
        ret_values[i] = value.text;
    }
    return (struct push){.kind = PUSH_EVENT,
                         .subscription = parts[0].text,
                         .cursor = resp_text_number(parts[1].text)};
}

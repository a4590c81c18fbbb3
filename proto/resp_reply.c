/* Reads replies item by item. */
#include "proto/resp_reply.h"

#include "common/assert.h"

/* More than any string or aggregate can have. */
#define COUNT_MAX (1ll << 40)

/* -1 stands for null. */
static bool parse_count(struct span text, int64_t *ret_count)
{
    int64_t count = 0;
    if (span_equal(text, span_str("-1"))) {
        *ret_count = -1;
        return true;
    }
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < '0' || text.ptr[i] > '9' || count > COUNT_MAX)
            return false;
        count = count * 10 + (text.ptr[i] - '0');
    }
    *ret_count = count;
    return text.len > 0;
}

enum err resp_item_next(struct span *input, struct resp_item *ret_item)
{
    const uint8_t *end = input->len > 0 ? memchr(input->ptr, '\n', input->len) : NULL;
    int64_t count = 0;
    if (end == NULL)
        return ERR_AGAIN;
    if (end < input->ptr + 2 || end[-1] != '\r')
        return ERR_PROTOCOL;
    size_t used = (size_t)(end + 1 - input->ptr);
    struct resp_item item = {.type = (char)input->ptr[0],
                             .text = span_of(input->ptr + 1, used - 3)};
    bool is_string = strchr("$=!", item.type) != NULL;
    bool is_aggregate = strchr("*%~>", item.type) != NULL;
    if (item.type == '\0' || strchr("$=!*%~>+-:,#(_", item.type) == NULL)
        return ERR_PROTOCOL;
    if ((is_string || is_aggregate) && !parse_count(item.text, &count))
        return ERR_PROTOCOL;
    if (count < 0) {
        item = (struct resp_item){.type = RESP_ITEM_NULL};
    } else if (is_string) {
        if (input->len - used < (size_t)count + 2)
            return ERR_AGAIN;
        item.text = span_of(input->ptr + used, (size_t)count);
        used += (size_t)count + 2;
    } else if (is_aggregate) {
        item.parts = (uint64_t)count * (item.type == '%' ? 2 : 1);
    }
    if (item.type == '=' && item.text.len >= 4) /* "txt:" */
        item.text = span_of(item.text.ptr + 4, item.text.len - 4);
    *input = span_of(input->ptr + used, input->len - used);
    *ret_item = item;
    return ERR_OK;
}

uint64_t resp_text_number(struct span text)
{
    uint64_t number = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < '0' || text.ptr[i] > '9')
            return 0;
        number = number * 10 + (uint64_t)(text.ptr[i] - '0');
    }
    return number;
}

enum err resp_end_find(struct resp_end *end, struct span input)
{
    if (end->at == 0)
        end->missing = 1;
    while (end->missing > 0) {
        struct span rest = span_of(input.ptr + end->at, input.len - end->at);
        struct resp_item item;
        enum err err = resp_item_next(&rest, &item);
        if (err != ERR_OK)
            return err;
        end->at = input.len - rest.len;
        end->missing += item.parts - 1;
    }
    return ERR_OK;
}

/* Hash tags, and partition keys that are written out. */
#include "common/stream_name.h"

static struct span tag_of(struct span name);

void stream_name_parse(struct span text, struct uuid *ret_key, struct span *ret_name)
{
    *ret_name = text;
    if (text.len > STREAM_PREFIX_LEN && text.ptr[0] == '{' &&
        text.ptr[STREAM_PREFIX_LEN - 1] == '}' &&
        uuid_parse(span_of(text.ptr + 1, UUID_TEXT_LEN), ret_key)) {
        *ret_name = span_of(text.ptr + STREAM_PREFIX_LEN, text.len - STREAM_PREFIX_LEN);
        return;
    }
    *ret_key = uuid_partition_key(tag_of(text));
}

/* From the first { to the first } behind it, where there is something between them. */
static struct span tag_of(struct span name)
{
    const uint8_t *open = name.len > 0 ? memchr(name.ptr, '{', name.len) : NULL;
    if (open == NULL)
        return name;
    const uint8_t *end = name.ptr + name.len;
    const uint8_t *close = memchr(open, '}', (size_t)(end - open));
    return close == NULL || close == open + 1 ? name
                                              : span_of(open + 1, (size_t)(close - open - 1));
}

bool stream_name_parse_tag(struct span text, struct uuid *ret_key)
{
    const struct span tag = tag_of(text);
    if (tag.len + 2 != text.len)
        return false;
    *ret_key = uuid_partition_key(tag);
    return true;
}

struct uuid stream_name_key(const struct uuid *told, struct span name)
{
    return uuid_is_nil(told) ? uuid_partition_key(tag_of(name)) : *told;
}

void stream_name_print(struct buf *out, const struct uuid *key, struct span name)
{
    if (uuid_is_nil(key)) {
        buf_append_span(out, name);
        return;
    }
    struct uuid usual;
    struct span rest;
    stream_name_parse(name, &usual, &rest);
    if (rest.len != name.len || !uuid_equal(&usual, key)) {
        char *to = (char *)buf_extend(out, STREAM_PREFIX_LEN);
        to[0] = '{';
        uuid_format(key, to + 1);
        to[STREAM_PREFIX_LEN - 1] = '}';
    }
    buf_append_span(out, name);
}

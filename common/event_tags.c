/* Splits and validates an event's tags, which are compared byte by byte. */
#include "common/event_tags.h"

#include "common/utf8.h"

static const char *flaw_of(struct span tag);

bool event_tags_check(struct span tags, uint32_t *ret_count, struct buf *why)
{
    const bool ends_with_comma = tags.len > 0 && tags.ptr[tags.len - 1] == ',';
    const char *flaw = NULL;
    uint32_t count = 0;
    struct span tag;
    while (flaw == NULL && count <= EVENT_TAGS_MAX && event_tags_next(&tags, &tag)) {
        flaw = flaw_of(tag);
        count++;
    }
    if (flaw == NULL && count > EVENT_TAGS_MAX) {
        if (why != NULL)
            buf_printf(why, "more than %u tags", EVENT_TAGS_MAX);
        return false;
    }
    if (flaw == NULL && ends_with_comma) {
        flaw = flaw_of(span_str(""));
        count++;
    }
    if (flaw == NULL)
        *ret_count = count;
    else if (why != NULL)
        buf_printf(why, "tag %u %s", count, flaw);
    return flaw == NULL;
}

bool event_tags_next(struct span *rest, struct span *ret_tag)
{
    if (rest->len == 0)
        return false;
    const uint8_t *comma = memchr(rest->ptr, ',', rest->len);
    const size_t len = comma != NULL ? (size_t)(comma - rest->ptr) : rest->len;
    const size_t taken = len + (comma != NULL);
    *ret_tag = span_of(rest->ptr, len);
    *rest = span_of(rest->ptr + taken, rest->len - taken);
    return true;
}

bool event_tags_have(struct span tags, struct span tag)
{
    struct span each;
    while (event_tags_next(&tags, &each))
        if (span_equal(each, tag))
            return true;
    return false;
}

/* Returns what is wrong with the tag, or NULL if it is valid. */
static const char *flaw_of(struct span tag)
{
    _Static_assert(TAG_LEN_MAX == 255, "the message names the limit");
    if (tag.len == 0)
        return "is empty; put one comma between two tags, and none at either end";
    if (tag.len > TAG_LEN_MAX)
        return "is longer than 255 bytes; use a hash of long values";
    if (tag.ptr[0] == ' ' || tag.ptr[tag.len - 1] == ' ')
        return "begins or ends with a space; write tags as a,b";
    if (!text_is_utf8(tag))
        return "is not UTF-8; encode binary values";
    for (size_t i = 0; i < tag.len; i++)
        if (utf8_control_len(tag.ptr + i, tag.ptr + tag.len) > 0)
            return "has a control character, such as a line ending; remove or encode it";
    return NULL;
}

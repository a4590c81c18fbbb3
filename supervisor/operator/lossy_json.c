/* Makes JSON strings of any bytes. jansson refuses a whole text for one byte that isn't UTF-8, and
 * a message has such bytes if it was shortened within a character, or quotes a file in Latin-1. */
#include "supervisor/operator/lossy_json.h"

#include "common/assert.h"
#include "common/utf8.h"

#define CHARACTER_BYTES_MAX   4U
#define REPLACEMENT_CHARACTER 0xfffdU

/* Returns the length of the character that the text begins with, or 0 if that isn't UTF-8. */
static size_t character_len(struct span text)
{
    for (size_t len = 1; len <= min_u64(text.len, CHARACTER_BYTES_MAX); len++) {
        if (text_is_utf8(span_of(text.ptr, len)))
            return len;
    }
    return 0;
}

json_t *lossy_json(struct span text)
{
    struct buf valid = {0};
    for (size_t at = 0; at < text.len;) {
        const size_t len = character_len(span_of(text.ptr + at, text.len - at));
        if (len > 0)
            buf_append(&valid, text.ptr + at, len);
        else
            utf8_put(&valid, REPLACEMENT_CHARACTER);
        at += max_u64(len, 1);
    }
    json_t *json = json_stringn(valid.len > 0 ? (const char *)valid.ptr : "", valid.len);
    ASSERT(json != NULL);
    buf_release(&valid);
    return json;
}

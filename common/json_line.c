/* Writes lines of JSON with jansson, and escapes DEL and C1, which jansson leaves as they are. */
#include "common/json_line.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/hex.h"
#include "common/utf8.h"

/* With more digits, 0.1 would be printed as 0.10000000000000001. */
#define REAL_DIGITS 16

json_t *json_line_bytes(struct span bytes)
{
    json_t *value = json_stringn(bytes.len > 0 ? (const char *)bytes.ptr : "", bytes.len);
    if (value != NULL)
        return value;
    struct buf hex = {0};
    hex_append(&hex, bytes);
    value = json_pack("{s:s%}", "hex", (const char *)hex.ptr, hex.len);
    buf_release(&hex);
    return value;
}

void json_line_set_number(json_t *object, const char *key, uint64_t number)
{
    json_object_set_new(object, key, json_integer((json_int_t)number));
}

void json_line_append(struct buf *out, json_t *value)
{
    char *dumped = json_dumps(value, JSON_COMPACT | JSON_REAL_PRECISION(REAL_DIGITS));
    ASSERT(dumped != NULL);
    const struct span text = span_str(dumped);
    for (const uint8_t *at = text.ptr, *end = at + text.len; at < end;) {
        const unsigned control = utf8_control_len(at, end);
        if (control > 0)
            buf_printf(out, "\\u%04x", at[control - 1]);
        else
            buf_append(out, at, 1);
        at += max_u64(control, 1);
    }
    buf_append(out, "\n", 1);
    free(dumped);
    json_decref(value);
}

void json_line_print(json_t *value)
{
    struct buf line = {0};
    json_line_append(&line, value);
    (void)fwrite(line.ptr, 1, line.len, stdout);
    buf_release(&line);
}

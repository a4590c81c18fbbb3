/* Parts of replies, written into room that was reserved. Each returns the place behind what it
 * wrote. */
#pragma once

#include "common/assert.h"
#include "netd/resp/resp.h"

/* A constant text. `p` is evaluated twice. */
#define PUT_TEXT(p, text) (memcpy((p), (text), sizeof(text) - 1), (p) + sizeof(text) - 1)

/* What a number, or a string beside its bytes, takes at most. */
#define PUT_BYTES_MAX (1u + REPLY_NUMBER_LEN_MAX + 4u)

static inline uint8_t *put_digits(uint8_t *p, uint64_t value)
{
    if (value >= 100)
        return p + reply_number(p, value);
    if (value >= 10)
        *p++ = (uint8_t)('0' + value / 10);
    *p++ = (uint8_t)('0' + value % 10);
    return p;
}

/* The type's byte, the number, CRLF. */
static inline uint8_t *put_header(uint8_t *p, char type, uint64_t value)
{
    *p++ = (uint8_t)type;
    p = put_digits(p, value);
    return PUT_TEXT(p, "\r\n");
}

static inline uint8_t *put_bulk(uint8_t *p, struct span bytes)
{
    p = put_header(p, '$', bytes.len);
    if (bytes.len > 0)
        memcpy(p, bytes.ptr, bytes.len);
    return PUT_TEXT(p + bytes.len, "\r\n");
}

/* A number as a bulk string. */
static inline uint8_t *put_digits_bulk(uint8_t *p, uint64_t value)
{
    p = put_digits(put_header(p, '$', reply_number_len(value)), value);
    return PUT_TEXT(p, "\r\n");
}

/* Numbers of variable length: 7 bits in each byte, the lowest first; its top bit says that more
 * follow. */
#pragma once

#include "common/buf.h"

#define VARINT_BYTES_MAX 10u

/* Returns what is behind it. */
static inline uint8_t *varint_put(uint8_t *to, uint64_t value)
{
    for (; value >= 0x80; value >>= 7)
        *to++ = (uint8_t)value | 0x80;
    *to++ = (uint8_t)value;
    return to;
}

static inline size_t varint_len(uint64_t value)
{
    size_t len = 1;
    for (; value >= 0x80; value >>= 7)
        len++;
    return len;
}

static inline void varint_append(struct buf *out, uint64_t value)
{
    (void)varint_put(buf_extend(out, varint_len(value)), value);
}

/* Bytes that are taken one after the other. `bad`: there were too few, or a number is too long;
 * then all that follows is 0. */
struct varint_reader {
    const uint8_t *at, *end;
    bool bad;
};

static inline uint64_t varint_take(struct varint_reader *reader)
{
    if (reader->at < reader->end && *reader->at < 0x80)
        return *reader->at++;
    uint64_t value = 0;
    for (unsigned shift = 0; shift < 64 && reader->at < reader->end; shift += 7) {
        uint8_t byte = *reader->at++;
        value |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80)
            return value;
    }
    reader->bad = true;
    reader->at = reader->end;
    return 0;
}

/* NULL: there are fewer. */
static inline const uint8_t *varint_take_bytes(struct varint_reader *reader, uint64_t len)
{
    const uint8_t *bytes = reader->at;
    if (len > (uint64_t)(reader->end - reader->at)) {
        reader->bad = true;
        reader->at = reader->end;
        return NULL;
    }
    reader->at += len;
    return bytes;
}

/* A length, and so many bytes. Empty: there are fewer. */
static inline struct span varint_take_text(struct varint_reader *reader)
{
    uint64_t len = varint_take(reader);
    const uint8_t *bytes = varint_take_bytes(reader, len);
    return span_of(bytes, bytes != NULL ? len : 0);
}

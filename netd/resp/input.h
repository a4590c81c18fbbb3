/* The buffer for the bytes of a connection that have been read, and not yet parsed. */
#pragma once

#include "common/buf.h"

struct input {
    struct buf bytes;
    size_t start; /* the bytes before this offset are consumed */
};

static inline uint8_t *input_at(const struct input *input)
{
    return input->bytes.ptr + input->start;
}

static inline size_t input_left(const struct input *input)
{
    return input->bytes.len - input->start;
}

/* The capacity that is kept after a large request. */
#define INPUT_KEEP_BYTES (64u << 10)

/* Returns space for at least `want` further bytes, and sets *ret_len to its size. */
uint8_t *input_room(struct input *input, size_t want, size_t *ret_len);
/* Frees the memory of a large request, except what the unread bytes and `want` more need. */
void input_shrink(struct input *input, size_t want);

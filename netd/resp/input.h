/* Bytes of a connection that are read and not yet used up. */
#pragma once

#include "common/buf.h"

struct input {
    struct buf bytes;
    size_t start; /* used up so far */
};

static inline uint8_t *input_at(const struct input *input)
{
    return input->bytes.ptr + input->start;
}

static inline size_t input_left(const struct input *input)
{
    return input->bytes.len - input->start;
}

/* Capacity that is kept when a large request is through. */
#define INPUT_KEEP_BYTES (64u << 10)

/* Room for at least `want` further bytes; *ret_len: how much there is. */
uint8_t *input_room(struct input *input, size_t want, size_t *ret_len);
/* The memory of a large request goes back, as far as the rest and `want` bytes can do without. */
void input_shrink(struct input *input, size_t want);

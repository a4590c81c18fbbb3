/* Reads append at the end of the buffer, and the parser consumes it from `start`. After a large
 * request, input_shrink gives the memory back, down to INPUT_KEEP_BYTES, once at most a quarter is
 * needed. */
#include "netd/resp/input.h"

/* The unread bytes are moved to the front only if at least as many have been consumed, so moving
 * costs no more than reading did. */
uint8_t *input_room(struct input *input, size_t want, size_t *ret_len)
{
    struct buf *bytes = &input->bytes;
    if (input->start == bytes->len)
        bytes->len = input->start = 0;
    input_shrink(input, want);
    if (bytes->cap - bytes->len < want && input->start >= input_left(input)) {
        buf_consume(bytes, input->start);
        input->start = 0;
    }
    uint8_t *room = buf_reserve(bytes, want);
    *ret_len = bytes->cap - bytes->len;
    return room;
}

void input_shrink(struct input *input, size_t want)
{
    size_t left = input_left(input);
    if (input->bytes.cap <= INPUT_KEEP_BYTES || left + want > input->bytes.cap / 4)
        return;
    struct buf smaller = {0};
    buf_reserve(&smaller, left + want > INPUT_KEEP_BYTES ? left + want : INPUT_KEEP_BYTES);
    if (left > 0)
        buf_append(&smaller, input_at(input), left);
    buf_release(&input->bytes);
    *input = (struct input){.bytes = smaller};
}

/* A byte order mark selects UTF-8 or UTF-16 for the input, and is dropped. Without one, a zero
 * among the first two bytes shows UTF-16, since JSON begins with ASCII (RFC 4627). A broken
 * character becomes a lone surrogate, which isn't valid UTF-8. */
#include "supervisor/operator/encoding.h"

#include "common/utf8.h"

#define MARK_LEN 3u

static bool begins_with(struct span text, const char *bytes, size_t len);
static void find_encoding(struct decoder *decoder);
static size_t decode_utf16(struct span input, bool is_big, bool at_end, struct buf *out);
static uint32_t unit_at(const uint8_t *p, bool is_big);

void decoder_run(struct decoder *decoder, bool at_end, struct buf *out)
{
    struct buf *input = &decoder->input;
    if (decoder->encoding == ENCODING_UNKNOWN) {
        if (input->len < MARK_LEN && !at_end)
            return;
        find_encoding(decoder);
    }
    size_t used = input->len;
    if (decoder->encoding == ENCODING_UTF8)
        buf_append_span(out, buf_span(input));
    else
        used = decode_utf16(buf_span(input), decoder->encoding == ENCODING_UTF16_BE, at_end, out);
    buf_consume(input, used);
}

static void find_encoding(struct decoder *decoder)
{
    struct span start = buf_span(&decoder->input);
    bool little = begins_with(start, "\xff\xfe", 2), big = begins_with(start, "\xfe\xff", 2);
    size_t mark = little || big ? 2 : begins_with(start, "\xef\xbb\xbf", MARK_LEN) ? MARK_LEN : 0;
    if (mark == 0 && start.len >= 2) {
        little = start.ptr[0] != 0 && start.ptr[1] == 0;
        big = start.ptr[0] == 0 && start.ptr[1] != 0;
    }
    decoder->encoding = little ? ENCODING_UTF16_LE : big ? ENCODING_UTF16_BE : ENCODING_UTF8;
    buf_consume(&decoder->input, mark);
}

static bool begins_with(struct span text, const char *bytes, size_t len)
{
    return text.len >= len && memcmp(text.ptr, bytes, len) == 0;
}

/* Returns how many bytes were used. */
static size_t decode_utf16(struct span input, bool is_big, bool at_end, struct buf *out)
{
    size_t used = 0;
    while (input.len - used >= 2) {
        uint32_t unit = unit_at(input.ptr + used, is_big), low = 0;
        bool is_first = (unit & 0xfc00) == 0xd800, has_next = input.len - used >= 4;
        if (is_first && !has_next && !at_end)
            break;
        if (is_first && has_next)
            low = unit_at(input.ptr + used + 2, is_big);
        bool is_pair = (low & 0xfc00) == 0xdc00;
        utf8_put(out, is_pair ? 0x10000 + ((unit & 0x3ff) << 10 | (low & 0x3ff)) : unit);
        used += is_pair ? 4 : 2;
    }
    if (at_end && used < input.len)
        utf8_put(out, 0xd800); /* half of a unit */
    return at_end ? input.len : used;
}

static uint32_t unit_at(const uint8_t *p, bool is_big)
{
    return is_big ? (uint32_t)p[0] << 8 | p[1] : (uint32_t)p[1] << 8 | p[0];
}

void decoder_release(struct decoder *decoder)
{
    buf_release(&decoder->input);
}

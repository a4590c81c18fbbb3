/* Separates the secrets in a file from its comments and blanks, by the rule in secret_file.h.
 *
 * Reading takes two passes. The first finds out whether all lines are comments, and whether one of
 * them is then *promoted* to the secret. The second returns the secrets. No secret is copied,
 * except by the conversion from UTF-16, which wipes its source. */
#include "common/secret_file.h"

#include "common/lines.h"
#include "common/utf8.h"

#define UTF16_PROBE_BYTES 8U

static bool is_utf16(struct span text, size_t *ret_high);
static const uint8_t *find_promoted(struct span text);
static bool begins_like_secret(struct span line);
static struct span first_word(struct span text);
static bool consists_of(struct span text, const char *characters);
static struct span trim(struct span text);
static bool is_blank(uint8_t byte);

void secret_file_decode(struct buf *text)
{
    size_t high;
    if (!is_utf16(buf_span(text), &high))
        return;
    struct buf decoded = {0};
    /* The buffer never moves, and so leaves no copy of a secret. */
    buf_reserve(&decoded, (2 * text->len) + 4);
    uint32_t surrogate = 0;
    for (size_t at = 0; at + 1 < text->len; at += 2) {
        const uint32_t unit = ((uint32_t)text->ptr[at + high] << 8U) | text->ptr[at + 1 - high];
        if (surrogate != 0 && unit >> 10U == 0x37)
            utf8_put(&decoded, 0x10000 + (((surrogate & 0x3ffU) << 10U) | (unit & 0x3ffU)));
        else if (unit >> 10U != 0x36)
            utf8_put(&decoded, unit);
        surrogate = unit >> 10U == 0x36 ? unit : 0;
    }
    secret_release(text);
    *text = decoded;
}

struct secret_reader secret_file_read(struct span text)
{
    return (struct secret_reader){.rest = text, .promoted = find_promoted(text)};
}

bool secret_file_next(struct secret_reader *reader, struct secret_line *ret_line)
{
    while (reader->rest.len > 0) {
        struct span line = lines_take(&reader->rest);
        reader->number++;
        if (secret_line_is_comment(line) && line.ptr != reader->promoted)
            continue;
        while (is_blank(line.ptr[line.len - 1]))
            line.len--;
        *ret_line = (struct secret_line){secret_line_strip(line), line, reader->number};
        return true;
    }
    return false;
}

bool secret_line_is_comment(struct span line)
{
    const struct span word = first_word(trim(line));
    return word.len == 0 || word.ptr[0] == '#' || consists_of(word, ";") ||
           (word.len > 1 && consists_of(word, "/-"));
}

bool secret_line_is_ambiguous(struct span line)
{
    const struct span bare = secret_line_strip(line);
    return begins_like_secret(bare) && first_word(bare).len == bare.len;
}

struct span secret_line_strip(struct span written)
{
    const struct span line = trim(written);
    const struct span word = first_word(line);
    const struct span rest = trim(span_of(line.ptr + word.len, line.len - word.len));
    return word.len >= SECRET_LEN_MIN && rest.len > 0 && rest.ptr[0] == '#' ? word : line;
}

bool secret_may_have_extras(struct span bare)
{
    bool has_blank = false;
    bool has_marker = false;
    for (size_t i = 0; i < bare.len; i++) {
        const bool is_doubled = i > 0 && bare.ptr[i] == bare.ptr[i - 1];
        has_blank |= is_blank(bare.ptr[i]);
        has_marker |= consists_of(span_of(bare.ptr + i, 1), is_doubled ? "#;/-" : "#;");
    }
    return (has_blank && has_marker) || (bare.len > 1 && bare.ptr[0] == bare.ptr[bare.len - 1] &&
                                         consists_of(span_of(bare.ptr, 1), "\"'"));
}

void secret_release(struct buf *secret)
{
    if (secret->ptr != NULL)
        explicit_bzero(secret->ptr, secret->cap);
    buf_release(secret);
}

/* *ret_high becomes the offset of the high byte in each unit. Without a byte order mark, UTF-16
 * shows in the zero bytes of its first characters. */
static bool is_utf16(struct span text, size_t *ret_high)
{
    for (size_t high = 0; high < 2 && text.len >= 2; high++) {
        bool is_ascii = text.len >= UTF16_PROBE_BYTES;
        for (size_t at = 0; is_ascii && at < UTF16_PROBE_BYTES; at++)
            is_ascii = (text.ptr[at] == 0) == (at % 2 == high);
        if (is_ascii || (text.ptr[high] == 0xfe && text.ptr[1 - high] == 0xff)) {
            *ret_high = high;
            return true;
        }
    }
    return false;
}

/* A line that is alone in its file may have blanks, like a passphrase. Among comments only a single
 * word is promoted, and none if there are several. */
static const uint8_t *find_promoted(struct span text)
{
    struct span last = {0};
    const uint8_t *word = NULL;
    unsigned lines = 0;
    unsigned words = 0;
    while (text.len > 0) {
        const struct span line = lines_take(&text);
        if (!secret_line_is_comment(line))
            return NULL;
        if (trim(line).len > 0) {
            last = line;
            lines++;
        }
        if (secret_line_is_ambiguous(line)) {
            word = line.ptr;
            words++;
        }
    }
    if (lines == 1 && begins_like_secret(trim(last)))
        return last.ptr;
    return words == 1 ? word : NULL;
}

/* Whether the line begins with # and more than a marker or a ruler. */
static bool begins_like_secret(struct span line)
{
    return line.len > 0 && line.ptr[0] == '#' && !consists_of(first_word(line), "#-=*_~");
}

static struct span first_word(struct span text)
{
    size_t len = 0;
    while (len < text.len && !is_blank(text.ptr[len]) &&
           (len + 1 == text.len || memcmp(text.ptr + len, "\xc2\xa0", 2) != 0))
        len++;
    return span_of(text.ptr, len);
}

static bool consists_of(struct span text, const char *characters)
{
    for (size_t i = 0; i < text.len; i++) {
        if (strchr(characters, text.ptr[i]) == NULL)
            return false;
    }
    return true;
}

/* Removes what an editor doesn't show from both ends: blanks, the no-break and zero-width spaces of
 * pasted text, and the marks and zero bytes that remain where `cat` has joined two encodings. */
static struct span trim(struct span text)
{
    static const struct {
        char bytes[4];
        uint8_t len;
    } unseen[] = {{" ", 1},        {"\t", 1},           {"", 1},
                  {"\xc2\xa0", 2}, {"\xe2\x80\x8b", 3}, {"\xef\xbb\xbf", 3},
                  {"\xff\xfe", 2}, {"\xfe\xff", 2}};
    size_t before;
    do {
        before = text.len;
        for (size_t i = 0; i < sizeof unseen / sizeof *unseen; i++) {
            const size_t len = unseen[i].len;
            if (text.len >= len && memcmp(text.ptr, unseen[i].bytes, len) == 0)
                text = span_of(text.ptr + len, text.len - len);
            if (text.len >= len && memcmp(text.ptr + text.len - len, unseen[i].bytes, len) == 0)
                text.len -= len;
        }
    } while (text.len < before);
    return text;
}

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || byte == '\t';
}

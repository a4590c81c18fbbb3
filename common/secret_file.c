/* Finds the secrets in a file, by the rule in secret_file.h. No secret is copied. */
#include "common/secret_file.h"

#include "common/lines.h"
#include "common/utf8.h"

static const char *find_fault(struct span line);
static bool has_invisible(struct span word);
static bool is_blank(uint8_t byte);

bool secret_file_parse(struct span text, size_t count_max, struct buf *secrets, struct buf *why)
{
    const char *fault = text_check_encoding(text);
    if (fault != NULL) {
        buf_printf(why, "%s", fault);
        return false;
    }
    secrets->len = 0;
    for (unsigned number = 1; text.len > 0; number++) {
        const struct span line = lines_take(&text);
        if (secret_line_is_comment(line))
            continue;
        fault = find_fault(line);
        if (fault == NULL && BUF_COUNT(struct span, secrets) == count_max)
            fault = "a secret too many";
        if (fault != NULL) {
            buf_printf(why,
                       "has %s in line %u: a secret is one word, and a comment is a line that "
                       "begins with #",
                       fault, number);
            return false;
        }
        BUF_PUSH(struct span, secrets, secret_line_first_word(line));
    }
    return true;
}

bool secret_line_is_comment(struct span line)
{
    const struct span word = secret_line_first_word(line);
    return word.len == 0 || word.ptr[0] == '#';
}

struct span secret_line_first_word(struct span line)
{
    while (line.len > 0 && is_blank(line.ptr[0]))
        line = span_of(line.ptr + 1, line.len - 1);
    size_t len = 0;
    while (len < line.len && !is_blank(line.ptr[len]))
        len++;
    return span_of(line.ptr, len);
}

bool secret_word_is_marker(struct span word)
{
    for (size_t i = 0; i < word.len; i++) {
        if (strchr("#;/-=*_~", word.ptr[i]) == NULL)
            return false;
    }
    return true;
}

void secret_release(struct buf *secret)
{
    if (secret->ptr != NULL)
        explicit_bzero(secret->ptr, secret->cap);
    buf_release(secret);
}

/* Returns what keeps a line that is no comment from being a secret, or NULL. */
static const char *find_fault(struct span line)
{
    const struct span word = secret_line_first_word(line);
    const uint8_t *end = word.ptr + word.len;
    if (has_invisible(word))
        return "an invisible character";
    if (secret_line_first_word(span_of(end, (size_t)(line.ptr + line.len - end))).len > 0)
        return "several words";
    return secret_word_is_marker(word) ? "only punctuation" : NULL;
}

/* Looks for control characters, and for the spaces that pasted text brings along. */
static bool has_invisible(struct span word)
{
    static const char *const spaces[] = {"\u00a0", "\u200b", "\ufeff"};
    for (size_t i = 0; i < sizeof spaces / sizeof *spaces; i++) {
        if (memmem(word.ptr, word.len, spaces[i], strlen(spaces[i])) != NULL)
            return true;
    }
    for (size_t i = 0; i < word.len; i++) {
        if (utf8_control_len(word.ptr + i, word.ptr + word.len) > 0)
            return true;
    }
    return false;
}

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || byte == '\t';
}

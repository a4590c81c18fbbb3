/* Credentials are parsed from AWS's INI file as editors and shells of any system write it: with any
 * line ending, quotes, comments after a value, or `export`. A role's credentials are renewed long
 * before their end, so that their provider may be down for a while. */
#include "archived/storage/credentials.h"

#include <strings.h>

#include "common/lines.h"

#define RENEW_BEFORE_MS (15ULL * 60 * 1000)
#define REREAD_MS       2000U
/* The bounds of a pause between renewals. A pause after a failure is a share of the time that is
 * left. */
#define PAUSE_MS_MIN 500U
#define PAUSE_MS_MAX 30000U
#define PAUSE_SHARE  10U

static struct span trimmed(struct span text)
{
    while (text.len > 0 && text.ptr[0] <= ' ')
        text = span_of(text.ptr + 1, text.len - 1);
    while (text.len > 0 && text.ptr[text.len - 1] <= ' ')
        text.len--;
    return text;
}

static struct span without_prefix(struct span text, const char *prefix)
{
    const size_t len = strlen(prefix);
    const bool has_it = text.len >= len && memcmp(text.ptr, prefix, len) == 0;
    return has_it ? trimmed(span_of(text.ptr + len, text.len - len)) : text;
}

/* No key has a space in it, so a comment begins there. */
static struct span value_of(struct span text)
{
    struct span value = trimmed(text);
    const struct span word = secret_line_first_word(value);
    if (secret_word_is_marker(word) || (word.ptr[0] == '#' && word.len < value.len))
        return span_of(value.ptr, 0);
    const bool is_quoted = value.len > 0 && (value.ptr[0] == '"' || value.ptr[0] == '\'');
    const uint8_t end = is_quoted ? value.ptr[0] : ' ';
    size_t len = is_quoted;
    while (len < value.len && value.ptr[len] != end && value.ptr[len] > ' ')
        len++;
    return span_of(value.ptr + is_quoted, len - is_quoted);
}

static bool copy(char *to, size_t size, struct span text)
{
    text = trimmed(text);
    for (size_t i = 0; i < text.len; i++) {
        if (i + 1 >= size || text.ptr[i] <= ' ' || text.ptr[i] > '~')
            return false;
        to[i] = (char)text.ptr[i];
    }
    to[text.len] = '\0';
    return true;
}

bool credentials_set(struct credentials *credentials, struct span id, struct span secret,
                     struct span token)
{
    return copy(credentials->id, sizeof credentials->id, id) && credentials->id[0] != '\0' &&
           copy(credentials->secret, sizeof credentials->secret, secret) &&
           credentials->secret[0] != '\0' &&
           copy(credentials->token, sizeof credentials->token, token);
}

bool credentials_parse(struct span text, struct span profile, struct credentials *ret_credentials)
{
    static const char *const names[] = {"aws_access_key_id", "aws_secret_access_key",
                                        "aws_session_token"};
    struct span values[3] = {0};
    bool is_wanted = true;
    for (struct span rest = text; rest.len > 0;) {
        const struct span line = without_prefix(trimmed(lines_take(&rest)), "export ");
        const bool is_section = line.len > 0 && line.ptr[0] == '[';
        const uint8_t *sign =
            line.len > 0 ? memchr(line.ptr, is_section ? ']' : '=', line.len) : NULL;
        if (sign == NULL)
            continue;
        const size_t len = (size_t)(sign - line.ptr);
        const struct span name = trimmed(span_of(line.ptr + is_section, len - is_section));
        if (is_section)
            is_wanted = span_equal(without_prefix(name, "profile "), profile);
        for (unsigned i = 0; i < 3 && is_wanted && !is_section; i++) {
            if (name.len == strlen(names[i]) &&
                strncasecmp((const char *)name.ptr, names[i], name.len) == 0)
                values[i] = value_of(span_of(sign + 1, line.len - len - 1));
        }
    }
    return credentials_set(ret_credentials, values[0], values[1], values[2]);
}

bool credentials_equal(const struct credentials *one, const struct credentials *other)
{
    return strcmp(one->id, other->id) == 0 && strcmp(one->secret, other->secret) == 0 &&
           strcmp(one->token, other->token) == 0;
}

bool credentials_take_token(struct span text, struct buf *token)
{
    text = trimmed(text);
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < ' ' || text.ptr[i] > '~')
            return false;
    }
    token->len = 0;
    buf_append_span(token, text);
    return text.len > 0;
}

bool credentials_parse_token(struct span text, struct buf *token, struct buf *why)
{
    struct buf words = {0};
    const bool is_read = secret_file_parse(text, 1, &words, why);
    const bool is_token =
        is_read && words.len > 0 && credentials_take_token(*BUF_ITEMS(struct span, &words), token);
    if (is_read && !is_token)
        buf_printf(why, "has no token in ASCII");
    buf_release(&words);
    return is_token;
}

/* --- Validity --- */

/* A provider may repeat the same credentials until shortly before their end. Renewing after half of
 * the remaining time keeps such tries few. */
struct validity validity_of_role(uint64_t now_ms, uint64_t lasts_ms)
{
    const uint64_t serves_ms = lasts_ms - min_u64(lasts_ms / 2, RENEW_BEFORE_MS);
    return (struct validity){.renew_ms = now_ms + max_u64(serves_ms, PAUSE_MS_MIN),
                             .end_ms = now_ms + lasts_ms};
}

struct validity validity_of_file(uint64_t now_ms)
{
    return (struct validity){.renew_ms = now_ms + REREAD_MS, .end_ms = UINT64_MAX};
}

void validity_on_refused(struct validity *validity)
{
    validity->renew_ms = validity->end_ms = 0;
}

bool validity_is_due(const struct validity *validity, uint64_t now_ms)
{
    const uint64_t failed_ms = validity->failed_ms;
    const uint64_t left_ms = validity->end_ms - min_u64(validity->end_ms, failed_ms);
    const uint64_t pause_ms = min_u64(max_u64(left_ms / PAUSE_SHARE, PAUSE_MS_MIN), PAUSE_MS_MAX);
    return now_ms >= validity->renew_ms && (failed_ms == 0 || now_ms >= failed_ms + pause_ms);
}

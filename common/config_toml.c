/* Refuses a configuration file in TOML, the original SierraDB's format, with advice on how to
 * convert it. The file's name doesn't matter: it counts as TOML if its first statement is [table]
 * or key = value. */
#include <ctype.h>

#include "common/config_keys.h"

static struct span first_statement(struct span text);
static bool is_toml(struct span statement);
static struct span skip(struct span text, size_t len);

enum err config_refuse_toml(struct span text, const char *source, struct buf *error)
{
    if (!is_toml(first_statement(text)))
        return ERR_OK;
    buf_printf(error,
               "%s: expected YAML or JSON, got TOML, as the original SierraDB takes it. The keys "
               "are the same: for `[bucket]` and `count = 8`, write `bucket: {count: 8}`\n",
               source);
    return ERR_CONFIG;
}

/* Returns the text after a byte order mark, comments and white space. */
static struct span first_statement(struct span text)
{
    bool in_comment = false;
    if (text.len >= 3 && memcmp(text.ptr, "\xef\xbb\xbf", 3) == 0)
        text = skip(text, 3);
    for (; text.len > 0; text = skip(text, 1)) {
        in_comment =
            text.ptr[0] == '#' || (in_comment && text.ptr[0] != '\n' && text.ptr[0] != '\r');
        if (!in_comment && !isspace(text.ptr[0]))
            break;
    }
    return text;
}

/* Whether the statement begins as [table], [[table]] or `key =` does. */
static bool is_toml(struct span statement)
{
    const bool is_table = statement.len > 0 && statement.ptr[0] == '[';
    bool has_name = false;
    for (size_t i = 0; i < statement.len; i++) {
        const uint8_t c = statement.ptr[i];
        if (c == (is_table ? ']' : '='))
            return has_name;
        if (!isalnum(c) && (c == '\0' || strchr("[_.\"' \t", c) == NULL))
            return false;
        has_name |= isalpha(c) != 0;
    }
    return false;
}

static struct span skip(struct span text, size_t len)
{
    return span_of(text.ptr + len, text.len - len);
}

/* The shapes of harmless input. Everything else is hidden. */
#include "common/censor.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define LOWER             "abcdefghijklmnopqrstuvwxyz"
#define DIGITS            "0123456789"
#define PORT_DIGITS_MAX   5U
#define UNIT_LEN_MAX      3U
#define EXTENSION_LEN_MAX 4U
#define WORD_LEN_MAX      12U

static bool is_harmless(const char *rest);
static bool is_numeric(const char *text);
static bool looks_like_path(const char *path);

struct censored censor_value(const char *value)
{
    struct censored shown;
    const size_t scheme = strspn(value, LOWER DIGITS);
    const bool is_url = strncmp(value + scheme, "://", 3) == 0;
    size_t len = is_url ? scheme + 3 : 0;
    if (strchr(value, '@') != NULL && value[0] == '-') { /* An option keeps its name. */
        len = strspn(value, LOWER "-");
        len += value[len] == '=';
    } else if (strchr(value, '@') == NULL) {
        const bool is_ipv6 = value[len] == '[';
        len += is_ipv6 ? strspn(value + len, "[]:.abcdef" DIGITS) : 0;
        len += strcspn(value + len, " \t\n:=>");
        const char *rest = value + len;
        len += is_harmless(rest) ? strlen(rest) : 1;
    }
    (void)snprintf(shown.text, sizeof shown.text, "%.*s%s", (int)(len < 300 ? len : 300), value,
                   value[len] != '\0' ? "..." : "");
    return shown;
}

const char *censor_path(const char *path, int error)
{
    const bool is_missing = error == ENOENT || error == ENAMETOOLONG;
    return !is_missing || looks_like_path(path) ? path : "(hidden, in case it is the secret)";
}

/* `rest` is empty, or begins with a separator. A unit and a mistyped port are harmless. */
static bool is_harmless(const char *rest)
{
    if (rest[0] == '\0')
        return true;
    const size_t len = strlen(rest + 1);
    return (rest[0] <= ' ' && len <= UNIT_LEN_MAX) ||
           (strspn(rest + 1, DIGITS) > 0 && len <= PORT_DIGITS_MAX) || is_numeric(rest + 1);
}

/* Whether the text has only short numbers, as ports, IP addresses and lists of ids do. */
static bool is_numeric(const char *text)
{
    for (; *text != '\0'; text += strspn(text, " .,:;-")) {
        const size_t digits = strspn(text, DIGITS);
        if (digits > PORT_DIGITS_MAX || strchr(" .,:;-", text[digits]) == NULL)
            return false;
        text += digits;
    }
    return true;
}

/* A path has an extension, or a folder and a name of short words. A folder alone proves nothing,
 * because the configuration puts the working directory before some relative paths. */
static bool looks_like_path(const char *path)
{
    const char *dot = strrchr(path, '.');
    const size_t extension_len = dot != NULL ? strspn(dot + 1, LOWER) : 0;
    if (extension_len > 0 && extension_len <= EXTENSION_LEN_MAX && dot[1 + extension_len] == '\0')
        return true;
    const char *name = strrchr(path, '/');
    if (name == NULL || strpbrk(path, "+=") != NULL)
        return false;
    do {
        const size_t len = strspn(++name, LOWER DIGITS);
        if (len > WORD_LEN_MAX || strchr("._-", name[len]) == NULL)
            return false;
        name += len;
    } while (*name != '\0');
    return true;
}

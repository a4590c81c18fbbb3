/* user_apply takes a rule's words from left to right, so a later one overrides an earlier one.
 * Passwords are kept only as SHA-256, and compared in constant time. A login's mark is 64 bits of
 * its password's hash, never 0. */
#include "netd/users/user.h"

#include <ctype.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <strings.h>

#include "common/assert.h"
#include "common/glob.h"
#include "netd/users/redis_names.h"

static bool is_ignored(struct span word);
static bool names_acts(struct span word);
static bool is_of_redis(struct span word);
static bool apply_word(struct user *user, const struct acts *acts, struct span word);
static bool change_passwords(struct user *user, struct span word, struct buf *error);
static bool parse_hash(struct span hex, uint8_t ret_hash[static PASSWORD_HASH_LEN]);
static bool remove_password(struct user *user, const uint8_t hash[static PASSWORD_HASH_LEN],
                            struct buf *error);
static bool add_password(struct user *user, const uint8_t hash[static PASSWORD_HASH_LEN],
                         struct buf *error);
static void forget_passwords(struct user *user);
static bool add_pattern(struct user *user, struct span word, struct buf *error);
static void forget_patterns(struct user *user);
static void allow_all(struct user *user, const struct acts *acts, bool allowed);
static bool change_commands(struct user *user, const struct acts *acts, struct span word,
                            struct buf *error);
static bool change_category(struct user *user, const struct acts *acts, struct span name,
                            bool allowed);
static bool change_command(struct user *user, const struct acts *acts, struct span name,
                           bool allowed);
static void allow(struct user *user, const struct acts *acts, unsigned act, bool allowed);

static bool is(struct span word, const char *text)
{
    return strlen(text) == word.len && strncasecmp((const char *)word.ptr, text, word.len) == 0;
}

static void set(struct user *user, unsigned act, bool allowed)
{
    user->acts[act / 64] &= ~(1ull << act % 64);
    user->acts[act / 64] |= (uint64_t)allowed << act % 64;
    user->named[act / 64] &= ~(1ull << act % 64);
}

struct user *user_new(struct span name)
{
    struct user *user = calloc(1, sizeof *user);
    ASSERT(user != NULL && name.len <= USER_NAME_LEN_MAX);
    user->holders = 1;
    memcpy(user->name, name.ptr, name.len);
    buf_printf(&user->rules, "-@all");
    return user;
}

struct user *user_hold(struct user *user)
{
    user->holders++;
    return user;
}

void user_release(struct user *user)
{
    if (user == NULL || --user->holders > 0)
        return;
    forget_patterns(user);
    forget_passwords(user);
    buf_release(&user->rules);
    free(user);
}

/* --- rules --- */

bool user_apply(struct user *user, const struct acts *acts, struct span word, struct buf *error)
{
    if (apply_word(user, acts, word) || is_ignored(word))
        return true;
    switch (word.ptr[0]) {
    case '>':
    case '<':
    case '#':
    case '!':
        return change_passwords(user, word, error);
    case '~':
    case '%':
        return add_pattern(user, word, error);
    case '+':
    case '-':
        if (names_acts(word) || is_of_redis(word))
            return change_commands(user, acts, word, error);
        break;
    case '(':
        buf_printf(error, "selectors (...) aren't supported: add another user");
        return false;
    default:
        break;
    }
    /* The error leaves out the word, which may be a password without its `>`. */
    buf_printf(error, "a word that isn't on, off, reset, >password, #hash, nopass, resetpass, "
                      "~pattern, %%R~pattern, %%W~pattern, allkeys, resetkeys, +command, -command, "
                      "+@category, -@category, allcommands or nocommands");
    return false;
}

/* Whether the word has the form +command|sub or +@category, known or not. An error may show such a
 * word. */
static bool names_acts(struct span word)
{
    size_t at = word.len > 1 && word.ptr[1] == '@' ? 2 : 1;
    for (; at < word.len; at++)
        if (!isalpha(word.ptr[at]) && word.ptr[at] != '|' && word.ptr[at] != '-')
            return false;
    return true;
}

/* Whether Redis knows the command. Some of its names have characters that names_acts refuses. */
static bool is_of_redis(struct span word)
{
    return is(word, "+select|0") || redis_has_command(span_of(word.ptr + 1, word.len - 1));
}

/* Applies a keyword without an argument. Returns false if the word is none. */
static bool apply_word(struct user *user, const struct acts *acts, struct span word)
{
    if (is(word, "on") || is(word, "off")) {
        user->on = is(word, "on");
    } else if (is(word, "nopass") || is(word, "resetpass")) {
        forget_passwords(user);
        user->nopass = is(word, "nopass");
    } else if (is(word, "allkeys") || is(word, "~*")) {
        forget_patterns(user);
        user->all_keys = true;
    } else if (is(word, "resetkeys")) {
        forget_patterns(user);
    } else if (is(word, "allcommands") || is(word, "+@all")) {
        allow_all(user, acts, true);
    } else if (is(word, "nocommands") || is(word, "-@all")) {
        allow_all(user, acts, false);
    } else if (is(word, "reset")) {
        forget_passwords(user);
        forget_patterns(user);
        allow_all(user, acts, false);
        user->on = false;
    } else {
        return false;
    }
    return true;
}

/* Whether the word is about channels, selectors, databases or payloads, for which SierraDB has no
 * permissions. */
static bool is_ignored(struct span word)
{
    return word.ptr[0] == '&' || is(word, "allchannels") || is(word, "resetchannels") ||
           is(word, "sanitize-payload") || is(word, "skip-sanitize-payload") ||
           is(word, "clearselectors") || is(word, "alldbs");
}

/* >password and #hash add one, <password and !hash remove one. */
static bool change_passwords(struct user *user, struct span word, struct buf *error)
{
    uint8_t hash[PASSWORD_HASH_LEN], sign = word.ptr[0];
    if (sign == '>' || sign == '<') {
        SHA256(word.ptr + 1, word.len - 1, hash);
    } else if (!parse_hash(span_of(word.ptr + 1, word.len - 1), hash)) {
        buf_printf(error,
                   "a %c without a password's SHA-256 after it: expected 64 of 0-9 and a-f, as "
                   "sha256sum prints them%s",
                   sign, sign == '#' ? ". A comment needs a line of its own" : "");
        return false;
    }
    return sign == '>' || sign == '#' ? add_password(user, hash, error)
                                      : remove_password(user, hash, error);
}

/* Upper case is accepted, because PowerShell prints hashes so. */
static bool parse_hash(struct span hex, uint8_t ret_hash[static PASSWORD_HASH_LEN])
{
    bool valid = hex.len == 2 * (size_t)PASSWORD_HASH_LEN;
    memset(ret_hash, 0, PASSWORD_HASH_LEN);
    for (size_t i = 0; i < hex.len && valid; i++) {
        uint8_t c = hex.ptr[i];
        unsigned digit = c >= '0' && c <= '9'   ? c - '0' + 0u
                         : c >= 'a' && c <= 'f' ? c - 'a' + 10u
                         : c >= 'A' && c <= 'F' ? c - 'A' + 10u
                                                : 16;
        valid = digit < 16;
        ret_hash[i / 2] = (uint8_t)((unsigned)ret_hash[i / 2] << 4 | (digit & 15));
    }
    return valid;
}

/* A typo would leave the password valid, so it is an error, as in Redis. */
static bool remove_password(struct user *user, const uint8_t hash[static PASSWORD_HASH_LEN],
                            struct buf *error)
{
    for (uint32_t i = 0; i < user->password_count; i++)
        if (memcmp(user->passwords[i], hash, PASSWORD_HASH_LEN) == 0) {
            memmove(user->passwords[i], user->passwords[--user->password_count], PASSWORD_HASH_LEN);
            return true;
        }
    buf_printf(error, "it removes a password that the user doesn't have");
    return false;
}

static bool add_password(struct user *user, const uint8_t hash[static PASSWORD_HASH_LEN],
                         struct buf *error)
{
    user->nopass = false;
    for (uint32_t i = 0; i < user->password_count; i++)
        if (memcmp(user->passwords[i], hash, PASSWORD_HASH_LEN) == 0)
            return true;
    if (user->password_count == USER_PASSWORDS_MAX) {
        buf_printf(error, "more than %u passwords", USER_PASSWORDS_MAX);
        return false;
    }
    memcpy(user->passwords[user->password_count++], hash, PASSWORD_HASH_LEN);
    return true;
}

static void forget_passwords(struct user *user)
{
    OPENSSL_cleanse(user->passwords, sizeof user->passwords);
    user->password_count = 0;
    user->nopass = false;
}

/* Adds ~pattern, which allows reading and writing, or %R~pattern, %W~pattern or %RW~pattern. The
 * permissions of a repeated pattern add up. */
static bool add_pattern(struct user *user, struct span word, struct buf *error)
{
    unsigned rights = word.ptr[0] == '~' ? KEY_READ | KEY_WRITE : 0;
    size_t at = 1;
    for (; rights == 0 || word.ptr[0] == '%'; at++) {
        uint8_t c = at < word.len ? word.ptr[at] : 0;
        if (c == '~' && rights != 0)
            break;
        unsigned right = c == 'R' || c == 'r' ? KEY_READ : c == 'W' || c == 'w' ? KEY_WRITE : 0;
        if (right == 0) {
            buf_printf(error, "a %% without R, W or RW and ~pattern after it");
            return false;
        }
        rights |= right;
    }
    at += word.ptr[0] == '%';
    struct span text = span_of(word.ptr + at, word.len - at);
    if (user->all_keys) {
        buf_printf(error, "a pattern after ~* or allkeys, which has no effect: begin with "
                          "resetkeys, or remove one of them");
        return false;
    }
    for (uint32_t i = 0; i < user->pattern_count; i++)
        if (span_equal(user->patterns[i].text, text)) {
            user->patterns[i].rights |= rights;
            return true;
        }
    if (user->pattern_count == USER_PATTERNS_MAX || text.len > USER_PATTERN_LEN_MAX) {
        buf_printf(error, "more than %u patterns, or one of more than %u bytes", USER_PATTERNS_MAX,
                   USER_PATTERN_LEN_MAX);
        return false;
    }
    uint8_t *copy = malloc(text.len + 1);
    ASSERT(copy != NULL);
    memcpy(copy, text.ptr, text.len);
    user->patterns[user->pattern_count++] =
        (struct key_pattern){.text = span_of(copy, text.len), .rights = rights};
    return true;
}

static void forget_patterns(struct user *user)
{
    for (uint32_t i = 0; i < user->pattern_count; i++)
        free((void *)user->patterns[i].text.ptr);
    user->pattern_count = 0;
    user->all_keys = false;
}

static void allow_all(struct user *user, const struct acts *acts, bool allowed)
{
    for (unsigned i = 0; i < acts->count; i++)
        set(user, i, allowed);
    user->rules.len = 0;
    buf_printf(&user->rules, "%c@all", allowed ? '+' : '-');
}

/* Applies +command, +command|sub or +@category, or the same with a minus. */
static bool change_commands(struct user *user, const struct acts *acts, struct span word,
                            struct buf *error)
{
    bool allowed = word.ptr[0] == '+';
    struct span name = span_of(word.ptr + 1, word.len - 1);
    bool is_category = name.len > 0 && name.ptr[0] == '@';
    if (is_category ? !change_category(user, acts, span_of(name.ptr + 1, name.len - 1), allowed)
                    : !change_command(user, acts, name, allowed)) {
        buf_printf(error, "no such %s: %.*s (%s lists them)",
                   is_category ? "category" : "command here", (int)min_u64(word.len, ACT_NAME_LEN),
                   (const char *)word.ptr, is_category ? "ACL CAT" : "COMMAND LIST");
        return false;
    }
    buf_append(&user->rules, " ", 1);
    for (size_t i = 0; i < word.len; i++) {
        uint8_t c = word.ptr[i];
        c = c >= 'A' && c <= 'Z' ? (uint8_t)(c + ('a' - 'A')) : c;
        buf_append(&user->rules, &c, 1);
    }
    return true;
}

static bool change_category(struct user *user, const struct acts *acts, struct span name,
                            bool allowed)
{
    unsigned category = category_find(name);
    for (unsigned i = 0; i < acts->count; i++)
        if ((acts->list[i].categories & category) != 0)
            allow(user, acts, i, allowed);
    return category != 0 || redis_has_category(name);
}

/* A command that only Redis has is accepted without effect. */
static bool change_command(struct user *user, const struct acts *acts, struct span name,
                           bool allowed)
{
    if (allowed && is(name, "select|0")) /* the only database */
        name = span_str("select");
    const uint8_t *bar = name.len > 0 ? memchr(name.ptr, '|', name.len) : NULL;
    size_t len = bar != NULL ? (size_t)(bar - name.ptr) : name.len;
    unsigned command = acts_find(acts, span_of(name.ptr, len)), act = command;
    if (command == acts->count)
        return redis_has_command(span_of(name.ptr, len));
    if (bar != NULL)
        act = acts_find_sub(acts, command, span_of(bar + 1, name.len - len - 1));
    if (bar != NULL && act == command)
        return redis_has_command(name);
    allow(user, acts, act, allowed);
    user->named[act / 64] |= 1ull << act % 64;
    return true;
}

/* A command brings all its subcommands along. */
static void allow(struct user *user, const struct acts *acts, unsigned act, bool allowed)
{
    const char *command = acts->list[act].command;
    set(user, act, allowed);
    for (unsigned i = acts->command_count; i < acts->count && act < acts->command_count; i++)
        if (strcmp(acts->list[i].command, command) == 0)
            set(user, i, allowed);
}

void user_finish(struct user *user, const struct acts *acts)
{
    user->may_all = user->all_keys;
    for (unsigned i = 0; i < acts->count; i++)
        user->may_all &= user_may(user, i);
}

/* --- logins and permissions --- */

/* A hash is compared even for NULL, so that the time doesn't reveal an unknown name. */
bool user_logs_in(const struct user *user, struct span password, uint64_t *ret_mark)
{
    static const uint8_t nobody[PASSWORD_HASH_LEN];
    uint8_t hash[PASSWORD_HASH_LEN];
    bool known = false;
    SHA256(password.ptr, password.len, hash);
    uint32_t count = user != NULL ? user->password_count : 0;
    *ret_mark = 0;
    for (uint32_t i = 0; i < count || i == 0; i++) {
        bool same =
            CRYPTO_memcmp(hash, i < count ? user->passwords[i] : nobody, PASSWORD_HASH_LEN) == 0;
        known |= same && i < count;
    }
    if (known)
        *ret_mark = load_u64(hash) | 1;
    OPENSSL_cleanse(hash, sizeof hash);
    return user != NULL && user->on && (known || user->nopass);
}

static bool has_password(const struct user *user, uint64_t mark)
{
    for (uint32_t i = 0; i < user->password_count; i++)
        if ((load_u64(user->passwords[i]) | 1) == mark)
            return true;
    return user->nopass;
}

/* Whether `now` keeps all access to keys. Only an identical pattern counts, not a wider one. */
static bool keeps_keys(const struct user *before, const struct user *now)
{
    if (now->all_keys || before->all_keys)
        return now->all_keys;
    for (uint32_t i = 0; i < before->pattern_count; i++) {
        unsigned rights = 0;
        for (uint32_t k = 0; k < now->pattern_count; k++)
            if (span_equal(before->patterns[i].text, now->patterns[k].text))
                rights = now->patterns[k].rights;
        if ((before->patterns[i].rights & ~rights) != 0)
            return false;
    }
    return true;
}

static bool keeps_rights(const struct user *before, const struct user *now)
{
    for (unsigned i = 0; i < ACTS_MAX / 64; i++)
        if ((before->acts[i] & ~now->acts[i]) != 0)
            return false;
    return keeps_keys(before, now);
}

bool user_keeps(const struct user *before, uint64_t mark, const struct user *now)
{
    return now != NULL && now->on && has_password(now, mark) && keeps_rights(before, now);
}

bool user_equal(const struct user *a, const struct user *b)
{
    if (a->on != b->on || a->nopass != b->nopass || a->password_count != b->password_count)
        return false;
    for (uint32_t i = 0; i < a->password_count; i++)
        if (!has_password(b, load_u64(a->passwords[i]) | 1))
            return false;
    return keeps_rights(a, b) && keeps_rights(b, a);
}

/* Whether one pattern has all these permissions, and fits the text. `fits` gets the pattern
 * first. */
static bool may(const struct user *user, struct span text, unsigned rights,
                bool (*fits)(struct span, struct span))
{
    if (user->all_keys)
        return true;
    for (uint32_t i = 0; i < user->pattern_count; i++)
        if ((user->patterns[i].rights & rights) == rights && fits(user->patterns[i].text, text))
            return true;
    return false;
}

bool user_may_key(const struct user *user, struct span name, unsigned rights)
{
    return may(user, name, rights, glob_match_key);
}

bool user_may_pattern(const struct user *user, struct span pattern, unsigned rights)
{
    return may(user, pattern, rights, span_equal);
}

void user_print(const struct user *user, struct buf *out)
{
    static const char *const rights[] = {
        [KEY_READ] = "%R~", [KEY_WRITE] = "%W~", [KEY_READ | KEY_WRITE] = "~"};
    buf_printf(out, "user %s %s%s", user->name, user->on ? "on" : "off",
               user->nopass ? " nopass" : "");
    for (uint32_t i = 0; i < user->password_count; i++)
        buf_printf(out, " #***");
    if (user->all_keys)
        buf_printf(out, " ~*");
    for (uint32_t i = 0; i < user->pattern_count; i++) {
        buf_printf(out, " %s", rights[user->patterns[i].rights]);
        buf_append_span(out, user->patterns[i].text);
    }
    buf_append(out, " ", 1);
    buf_append_span(out, buf_span(&user->rules));
}

/* Parses the text of network.users_file, whose comments follow secret_file.h. Any error, also a
 * repeated name, refuses the whole text. The users are sorted by name. */
#include "netd/users/users.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/censor.h"
#include "common/lines.h"
#include "common/operator_key.h"
#include "common/secret_file.h"
#include "common/utf8.h"

static bool parse_line(struct users *users, struct span line, const struct acts *acts,
                       struct buf *error);
static bool is_name(struct span name, struct buf *error);
static void add(struct users *users, struct user *user);
static void add_default(struct users *users, const struct acts *acts, const char *password);
static void sort(struct users *users);
static int compare(const void *a, const void *b);

struct users *users_parse(struct span text, const struct acts *acts, const char *default_password,
                          struct buf *error)
{
    const char *fault = text_check_encoding(text);
    if (fault != NULL) {
        buf_printf(error, "the file %s", fault);
        return NULL;
    }
    struct users *users = calloc(1, sizeof *users);
    ASSERT(users != NULL);
    for (unsigned number = 1; text.len > 0; number++) {
        struct buf why = {0};
        struct span line = lines_take(&text);
        bool valid = parse_line(users, line, acts, &why);
        if (!valid)
            buf_printf(error, "line %u: %.*s%s", number, (int)why.len, (const char *)why.ptr,
                       memmem(line.ptr, line.len, "\xc2\xa0", 2) != NULL
                           ? "; the line has a no-break space"
                           : "");
        buf_release(&why);
        if (!valid) {
            users_free(users);
            return NULL;
        }
    }
    sort(users);
    for (uint32_t i = 1; i < users->count; i++)
        if (strcmp(users->list[i - 1]->name, users->list[i]->name) == 0) {
            buf_printf(error, "there are two lines for the user %s", users->list[i]->name);
            users_free(users);
            return NULL;
        }
    if (users_find(users, span_str(USERS_DEFAULT)) == NULL)
        add_default(users, acts, default_password);
    return users;
}

void users_free(struct users *users)
{
    if (users == NULL)
        return;
    for (uint32_t i = 0; i < users->count; i++)
        user_release(users->list[i]);
    free((void *)users->list);
    free(users);
}

struct user *users_find(const struct users *users, struct span name)
{
    uint32_t from = 0, to = users->count;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        const char *at = users->list[middle]->name;
        size_t len = strlen(at);
        int order =
            memcmp(at, name.len > 0 ? name.ptr : (const uint8_t *)"", min_u64(len, name.len));
        if (order == 0 && len == name.len)
            return users->list[middle];
        if (order < 0 || (order == 0 && len < name.len))
            from = middle + 1;
        else
            to = middle;
    }
    return NULL;
}

bool users_admit_anybody(const struct users *users)
{
    for (uint32_t i = 0; i < users->count; i++)
        if (users->list[i]->on && (users->list[i]->nopass || users->list[i]->password_count > 0))
            return true;
    return false;
}

static bool is_space(uint8_t c)
{
    return c == ' ' || c == '\t';
}

/* Takes the next word from the line. Returns an empty one at its end. */
static struct span next_word(struct span *line)
{
    size_t from = 0, to;
    while (from < line->len && is_space(line->ptr[from]))
        from++;
    for (to = from; to < line->len && !is_space(line->ptr[to]);)
        to++;
    struct span word = span_of(line->ptr + from, to - from);
    *line = span_of(line->ptr + to, line->len - to);
    return word;
}

static bool parse_line(struct users *users, struct span line, const struct acts *acts,
                       struct buf *error)
{
    if (secret_line_is_comment(line))
        return true;
    struct span word = next_word(&line);
    if (!span_equal(word, span_str("user"))) {
        buf_printf(error, "expected `user`, a name and the user's rules, or # and a comment");
        return false;
    }
    struct span name = next_word(&line);
    if (!is_name(name, error))
        return false;
    if (users->count == USERS_MAX) {
        buf_printf(error, "more than %u users", USERS_MAX);
        return false;
    }
    struct user *user = user_new(name);
    add(users, user);
    for (unsigned number = 1; (word = next_word(&line)).len > 0; number++) {
        struct buf why = {0};
        bool valid = user_apply(user, acts, word, &why);
        if (!valid)
            buf_printf(error, "user %s, rule %u: %.*s", censor_value(user->name).text, number,
                       (int)why.len, (const char *)why.ptr);
        buf_release(&why);
        if (!valid)
            return false;
    }
    user_finish(user, acts);
    return true;
}

/* Names are restricted, because they appear in logs and in the lines of CLIENT LIST. */
static bool is_name(struct span name, struct buf *error)
{
    bool valid = name.len > 0 && name.len <= USER_NAME_LEN_MAX;
    for (size_t i = 0; i < name.len && valid; i++)
        valid = name.ptr[i] > ' ' && name.ptr[i] <= '~' && name.ptr[i] != '"' &&
                name.ptr[i] != '\\' && name.ptr[i] != '=';
    if (!valid)
        buf_printf(
            error,
            "a user's name has 1 to %u ASCII characters, without spaces, quotes, backslashes and =",
            USER_NAME_LEN_MAX);
    else if (span_equal(name, span_str(OPERATOR_USER)))
        buf_printf(error, "the user " OPERATOR_USER " is the node's own: choose another name");
    else
        return true;
    return false;
}

static void add(struct users *users, struct user *user)
{
    /* The list doubles whenever its count is a power of two. */
    if ((users->count & (users->count - 1)) == 0) {
        size_t cap = users->count == 0 ? 1 : 2 * (size_t)users->count;
        struct user **list = (struct user **)realloc((void *)users->list, cap * sizeof *list);
        ASSERT(list != NULL);
        users->list = list;
    }
    users->list[users->count++] = user;
}

static void add_default(struct users *users, const struct acts *acts, const char *password)
{
    struct user *user = user_new(span_str(USERS_DEFAULT));
    struct buf word = {0}, error = {0};
    buf_printf(&word, ">%s", password);
    bool valid = user_apply(user, acts, span_str("allkeys"), &error) &&
                 user_apply(user, acts, span_str("allcommands"), &error) &&
                 (password[0] == '\0' || (user_apply(user, acts, span_str("on"), &error) &&
                                          user_apply(user, acts, buf_span(&word), &error)));
    ASSERT(valid);
    explicit_bzero(word.ptr, word.len);
    buf_release(&word);
    buf_release(&error);
    user_finish(user, acts);
    add(users, user);
    sort(users);
}

static void sort(struct users *users)
{
    if (users->count > 0)
        qsort((void *)users->list, users->count, sizeof *users->list, compare);
}

static int compare(const void *a, const void *b)
{
    const struct user *const *left = (const struct user *const *)a;
    const struct user *const *right = (const struct user *const *)b;
    return strcmp((*left)->name, (*right)->name);
}

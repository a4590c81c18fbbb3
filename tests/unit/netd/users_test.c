/* Tests the users file, which has Redis's ACL syntax: permissions, passwords, errors and warnings,
 * and which changes end a connection. The last test covers the rate limit on logged refusals. The
 * permissions themselves are compared with redis-server's in tests/wire/security/test_users.py.
 *
 * An *act* is a command or a subcommand. A login's `mark` identifies the password that it has used.
 * Unless the file has the user `default`, parse adds it with the password "common" and all
 * permissions (`may_all`). An access of 0 in user_may_key means any. */
#include <stdio.h>
#include <stdlib.h>

#include "netd/commands/command.h"
#include "netd/users/refusals.h"
#include "netd/users/equivalent_commands.h"
#include "netd/users/users.h"
#include "tests/unit/run.h"

static struct buf error;

static struct users *parse(const char *text)
{
    buf_clear(&error, 4096);
    struct users *users = users_parse(span_str(text), &command_acts, "common", &error);
    buf_append(&error, "", 1);
    return users;
}

static const struct user *find(const struct users *users, const char *name)
{
    return users_find(users, span_str(name));
}

static bool may(const struct user *user, const char *command, const char *sub)
{
    unsigned act = acts_find(&command_acts, span_str(command));
    return user_may(user, sub != NULL ? acts_find_sub(&command_acts, act, span_str(sub)) : act);
}

START_TEST(names_are_found_and_lines_may_look_differently)
{
    struct users *users = parse("\xef\xbb\xbf# People.\r\n\r\n\tuser  b  ON nopass\r\nuser a off\n"
                                "user ab on >x\nuser B on");
    ck_assert_msg(users != NULL, "%s", (char *)error.ptr);
    ck_assert_uint_eq(users->count, 5); /* and default */
    for (uint32_t i = 0; i < users->count; i++)
        ck_assert_ptr_eq(find(users, users->list[i]->name), users->list[i]);
    ck_assert_ptr_null(find(users, ""));
    ck_assert_ptr_null(find(users, "abc"));
    ck_assert_ptr_null(find(users, "zz"));
    ck_assert(find(users, "default")->may_all);
    users_free(users);
}
END_TEST

START_TEST(words_count_from_left_to_right)
{
    struct users *users =
        parse("user a +@all -@dangerous +client|list -client|id %R~o-* %W~o-* ~x\n"
              "user b ~* +@all\n"
              "user c ~* +@all reset\n");
    const struct user *a = find(users, "a");
    ck_assert(may(a, "client", "LIST") && !may(a, "CLIENT", "kill") && !may(a, "CLIENT", "ID"));
    ck_assert(may(a, "XADD", NULL) && !may(a, "INFO", NULL));
    ck_assert(user_may_key(a, span_str("o-1"), KEY_READ | KEY_WRITE));
    ck_assert(!user_may_key(a, span_str("p-1"), 0));
    ck_assert(find(users, "b")->may_all && !find(users, "c")->may_all && !a->may_all);
    ck_assert(!may(find(users, "c"), "PING", NULL) &&
              !user_may_key(find(users, "c"), span_str("x"), 0));
    users_free(users);
}
END_TEST

START_TEST(any_line_end_ends_a_comment)
{
    static const char *const ends[] = {"\n", "\r\n", "\r", "\n\xef\xbb\xbf"};
    for (unsigned i = 0; i < sizeof ends / sizeof *ends; i++) {
        char text[200];
        snprintf(text, sizeof text, "# People%suser a on >x%suser default off", ends[i], ends[i]);
        struct users *users = parse(text);
        uint64_t mark;
        ck_assert_msg(users != NULL, "%s", (char *)error.ptr);
        ck_assert(user_logs_in(find(users, "a"), span_str("x"), &mark));
        ck_assert(!find(users, "default")->on);
        users_free(users);
        snprintf(text, sizeof text, "# People%s%susr a", ends[i], ends[i]);
        ck_assert_ptr_null(parse(text));
        ck_assert_ptr_nonnull(strstr((char *)error.ptr, "line 3: "));
    }
}
END_TEST

static void expect_error(struct span text, const char *part)
{
    buf_clear(&error, 4096);
    ck_assert_ptr_null(users_parse(text, &command_acts, "", &error));
    buf_append(&error, "", 1);
    ck_assert_msg(strstr((char *)error.ptr, part) != NULL, "%s", (char *)error.ptr);
}

START_TEST(errors_name_what_an_editor_has_done)
{
    expect_error(span_of("\xff\xfe#\0 \0a\0", 8), "iconv");
    expect_error(span_of("#\0 \0a\0", 6), "iconv");
    expect_error(span_str("user a on >caf\xe9"), "the file isn't UTF-8");
    expect_error(span_str("; the shop"), "or # and a comment");
    expect_error(span_str("user a on\xc2\xa0nopass"), "no-break space");
    expect_error(span_str("user a on nopass # the shop"), "A comment needs a line of its own");
}
END_TEST

/* Keys that begin with $ stand for the events of many streams. Only `*`, or a pattern that begins
 * with a literal $, opens them. */
START_TEST(keys_of_the_server_need_a_pattern_of_their_own)
{
    static const struct {
        const char *pattern, *key;
        bool opens;
    } cases[] = {
        {"*-20", "order-20", true},
        {"*-20", "$partition-20", false},
        {"*-20", "$deletions-20", false},
        {"*-order", "$ce-order", false},
        {"*Paid", "$et-OrderPaid", false},
        {"????", "$all", false},
        {"*s", "$deletions", false},
        {"[^_]*", "$partition-1", false},
        {"*$*", "$partition-1", false},
        {"*$*", "price-in-$", true},
        {"*", "$partition-20", true},
        {"$*", "$all", true},
        {"$partition-2?", "$partition-20", true},
        {"$partition-2?", "$partition-30", false},
        {"\\$ce-*", "$ce-order", true},
        {"[$]ce-*", "$ce-order", true},
    };
    for (unsigned i = 0; i < sizeof cases / sizeof *cases; i++) {
        char line[100];
        snprintf(line, sizeof line, "user a %%R~%s", cases[i].pattern);
        struct users *users = parse(line);
        ck_assert_msg(user_may_key(find(users, "a"), span_str(cases[i].key), KEY_READ) ==
                          cases[i].opens,
                      "%s, %s", line, cases[i].key);
        users_free(users);
    }
}
END_TEST

START_TEST(what_only_redis_has_changes_nothing)
{
    static const char *const rules[] = {
        "-flushall -FLUSHDB +keys -debug +debug|sleep -script|kill +cluster|info",
        "+config|set -config|rewrite +client|pause -client|tracking +acl|log +memory|doctor",
        "-eval_ro +restore-asking +psync +replconf -hexpire +json.get -FT.DROPINDEX",
        "+@search -@json clearselectors alldbs resetchannels &news sanitize-payload",
    };
    static const char *const bases[] = {"+@all", "-@all", "+@read +client|id"};
    for (unsigned i = 0; i < 3 * sizeof rules / sizeof *rules; i++) {
        char text[300];
        snprintf(text, sizeof text, "user a %s\nuser b %s %s", bases[i % 3], bases[i % 3],
                 rules[i / 3]);
        struct users *users = parse(text);
        ck_assert_msg(users != NULL, "%s", (char *)error.ptr);
        ck_assert_msg(user_equal(find(users, "a"), find(users, "b")), "%s", text);
        users_free(users);
    }
    expect_error(span_str("user a -flushal"), "no such command here: -flushal ");
    expect_error(span_str("user a -config|sett"), "no such command here: -config|sett ");
    expect_error(span_str("user a +xadd|order-1"), "a word that isn't");
    expect_error(span_str("user a +@serch"), "no such category");
}
END_TEST

START_TEST(rules_of_redis_that_have_an_effect)
{
    struct users *users =
        parse("user a on >one >two >secret <one +select|0 "
              "!2BB80D537B1DA3E38BD30361AA855686BDE0EACD7162FEF6A25FE97BF527A25B");
    uint64_t mark;
    ck_assert_msg(users != NULL, "%s", (char *)error.ptr);
    ck_assert(user_logs_in(find(users, "a"), span_str("two"), &mark));
    ck_assert(!user_logs_in(find(users, "a"), span_str("one"), &mark));
    ck_assert(!user_logs_in(find(users, "a"), span_str("secret"), &mark));
    ck_assert(may(find(users, "a"), "SELECT", NULL));
    users_free(users);
    expect_error(span_str("user a >one <onr"), "a password that the user doesn't have");
}
END_TEST

/* Returns the file's warnings as a string, which is valid until the next call of parse. */
static const char *warnings_of(const char *text)
{
    struct users *users = parse(text);
    ck_assert_msg(users != NULL, "%s", (char *)error.ptr);
    error.len = 0;
    equivalent_commands_print_warnings(users, &command_acts, &error);
    buf_append(&error, "", 1);
    users_free(users);
    return (char *)error.ptr;
}

/* Commands that begin with E are this server's own, and some do what a Redis command does. A rule
 * that denies only one of those gets a warning, unless another rule allows the others by name. */
START_TEST(what_is_denied_under_one_name_only_is_named)
{
    static const struct {
        const char *rules, *advice; /* NULL: no warning */
    } cases[] = {
        {"+@stream -xadd", "can still append: add -eappend -emappend to"},
        {"+@all -xadd -eappend", "can still append: add -emappend to"},
        {"+@all -eappend", "add -xadd -emappend to"},
        {"+@pubsub", "can still read events: add -esub -epsub to"},
        {"+@stream -xrange -xrevrange -xread", "add -eget -escan -epscan -efind -esub -epsub to"},
        {"+@all -keys -scan", "can still list streams: add -estreams to"},
        {"+@all -del", "add -unlink to"},
        {"+@all -xadd -eappend -emappend", NULL},
        {"+@all -xadd +eappend +emappend", NULL},
        {"-xadd +@all", NULL},
        {"+eappend", NULL},
        {"+@stream", NULL},
        {"+@read -xrange", NULL},
        {"+@all -@write", NULL},
        {"+@all -@admin -@dangerous", NULL},
        {"+@all -xadd off", NULL},
    };
    for (unsigned i = 0; i < sizeof cases / sizeof *cases; i++) {
        char line[100];
        snprintf(line, sizeof line, "user a on ~a* %s", cases[i].rules);
        const char *text = warnings_of(line);
        if (cases[i].advice == NULL)
            ck_assert_msg(text[0] == '\0', "%s: %s", line, text);
        else
            ck_assert_msg(strstr(text, cases[i].advice) != NULL && strchr(text, '\n')[1] == '\0',
                          "%s: %s", line, text);
    }
    struct buf many = {0};
    for (unsigned i = 0; i < EQUIVALENT_COMMANDS_WARNINGS_MAX + 7; i++)
        buf_printf(&many, "user u%u on ~* +@all -xadd\n", i);
    buf_append(&many, "", 1);
    ck_assert_ptr_nonnull(strstr(warnings_of((char *)many.ptr), "\n7 more warnings"));
    buf_release(&many);
}
END_TEST

START_TEST(whether_anybody_can_log_in)
{
    static const char *const texts[] = {"user a on nopass", "user a on >x", "", "user a on",
                                        "user a off >x\nuser default off"};
    for (unsigned i = 0; i < sizeof texts / sizeof *texts; i++) {
        struct users *users = users_parse(span_str(texts[i]), &command_acts, "", &error);
        ck_assert_msg(users_admit_anybody(users) == (i < 2), "%s", texts[i]);
        users_free(users);
    }
}
END_TEST

START_TEST(a_pattern_of_their_own)
{
    struct users *users = parse("user a on ~cart-* %R~order-? %W~log-*\nuser b on ~*\n");
    const struct user *a = find(users, "a");
    ck_assert(user_may_pattern(a, span_str("cart-*"), KEY_READ | KEY_WRITE));
    ck_assert(user_may_pattern(a, span_str("order-?"), KEY_READ));
    ck_assert(!user_may_pattern(a, span_str("order-?"), KEY_WRITE));
    ck_assert(!user_may_pattern(a, span_str("log-*"), KEY_READ));
    /* A narrower pattern doesn't count as the user's own, so nobody has to work out whether one
     * pattern includes another. */
    ck_assert(!user_may_pattern(a, span_str("cart-1*"), KEY_READ));
    ck_assert(!user_may_pattern(a, span_str("*"), KEY_READ));
    ck_assert(user_may_pattern(find(users, "b"), span_str("anything*"), KEY_READ));
    users_free(users);
}
END_TEST

START_TEST(passwords)
{
    /* printf %s secret | sha256sum */
    struct users *users =
        parse("user a on #2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b >two\n"
              "user b off >two\nuser c on\nuser d on nopass\n");
    uint64_t one, two, none;
    ck_assert(user_logs_in(find(users, "a"), span_str("secret"), &one));
    ck_assert(user_logs_in(find(users, "a"), span_str("two"), &two));
    ck_assert(one != two && one != 0 && two != 0);
    ck_assert(!user_logs_in(find(users, "a"), span_str("Secret"), &none));
    ck_assert(!user_logs_in(find(users, "a"), span_str(""), &none));
    ck_assert(!user_logs_in(find(users, "b"), span_str("two"), &none));
    ck_assert(!user_logs_in(find(users, "c"), span_str(""), &none));
    ck_assert(!user_logs_in(NULL, span_str(""), &none));
    ck_assert(user_logs_in(find(users, "d"), span_str("any"), &none));
    ck_assert(user_logs_in(find(users, "default"), span_str("common"), &none));
    users_free(users);
}
END_TEST

/* Errors reach the log. */
START_TEST(an_error_never_shows_a_password)
{
    static const char *const lines[] = {"user a on S3cret", "user a on +S3cret",
                                        "user a on -S3cret", "user a on +@S3cret",
                                        "user a on #S3cret"};
    for (unsigned i = 0; i < sizeof lines / sizeof *lines; i++) {
        ck_assert_ptr_null(parse(lines[i]));
        ck_assert_msg(strstr((char *)error.ptr, "S3cret") == NULL, "%s", (char *)error.ptr);
    }
    ck_assert_ptr_null(parse("user a on +xad"));
    ck_assert_ptr_nonnull(strstr((char *)error.ptr, "no such command here: +xad "));
}
END_TEST

/* A connection has logged in under the line `before`, with the password x. `keeps` says whether it
 * stays when the line is changed to `now`. */
START_TEST(a_connection_ends_only_if_something_is_lost)
{
    static const struct {
        const char *before, *now;
        bool keeps;
    } cases[] = {
        {"on >x ~a +@read", "on >y >x ~b ~a +@read +@write", true},
        {"on >x ~a +@read", "on >x ~* +@all", true},
        {"on >x %R~a +@read", "on >x ~a +@read", true},
        {"on >x ~a +@read", "on nopass ~a +@read", true},
        {"on >x ~a +@read", "on >y ~a +@read", false},
        {"on >x ~a +@read", "off >x ~a +@read", false},
        {"on >x ~a +@read", "on >x %R~a +@read", false},
        {"on >x ~a +@read", "on >x ~b +@read", false},
        {"on >x ~* +@read", "on >x ~a +@read", false},
        {"on >x ~a +@read", "on >x ~a +@read -xlen", false},
        {"on nopass ~a +@read", "on >x ~a +@read", false},
    };
    for (unsigned i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char line[200];
        uint64_t mark;
        snprintf(line, sizeof line, "user a %s", cases[i].before);
        struct users *before = parse(line);
        snprintf(line, sizeof line, "user a %s", cases[i].now);
        struct users *now = parse(line);
        ck_assert(user_logs_in(find(before, "a"), span_str("x"), &mark));
        ck_assert_msg(user_keeps(find(before, "a"), mark, find(now, "a")) == cases[i].keeps, "%s",
                      line);
        ck_assert(!user_keeps(find(before, "a"), mark, NULL));
        users_free(before);
        users_free(now);
    }
}
END_TEST

/* Asserts that the line that ACL LIST shows for a user can be parsed, and means the same. */
static void expect_same_when_printed(const struct user *user)
{
    struct buf printed = {0}, why = {0};
    user_print(user, &printed);
    struct users *again = users_parse(buf_span(&printed), &command_acts, "", &why);
    ck_assert_msg(again != NULL, "%.*s", (int)printed.len, (char *)printed.ptr);
    ck_assert(user_equal(user, find(again, user->name)));
    users_free(again);
    buf_release(&printed);
    buf_release(&why);
}

/* A random text of words and pieces of words must be accepted, or refused with a reason. */
START_TEST(any_text_is_taken_or_refused)
{
    static const char *const pieces[] = {
        "\nuser c ",
        "\nuser b ",
        "\n",
        "\r\n",
        " ",
        " ",
        "on ",
        "off ",
        "nopass ",
        ">",
        "#",
        "~",
        "~* ",
        "~a ",
        "%R~",
        "%",
        "%RW~b ",
        "+",
        "-",
        "+@all ",
        "-@all ",
        "+@read ",
        "-@",
        "|",
        "+client|list ",
        "-client ",
        "+xadd ",
        "(",
        ")",
        "&* ",
        "reset ",
        "resetkeys ",
        "allkeys ",
        "\x80",
        "[",
        "\\",
        "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b "};
    unsigned taken = 0, seed = 1;
    for (unsigned run = 0; run < 20000; run++) {
        struct buf text = {0}, why = {0};
        buf_printf(&text, "user x ");
        for (unsigned left = (unsigned)rand_r(&seed) % 12; left > 0; left--)
            buf_printf(&text, "%s",
                       pieces[(unsigned)rand_r(&seed) % (sizeof pieces / sizeof pieces[0])]);
        /* The copy is exactly as long as the text, so that a sanitizer sees any read beyond it. */
        uint8_t *copy = malloc(text.len);
        ck_assert_ptr_nonnull(copy);
        memcpy(copy, text.ptr, text.len);
        struct users *users = users_parse(span_of(copy, text.len), &command_acts, "", &why);
        free(copy);
        ck_assert_int_eq(users == NULL, why.len > 0);
        for (uint32_t i = 0; users != NULL && i < users->count; i++)
            if (users->list[i]->password_count == 0) { /* passwords aren't shown */
                expect_same_when_printed(users->list[i]);
                taken++;
            }
        users_free(users);
        buf_release(&text);
        buf_release(&why);
    }
    ck_assert_uint_gt(taken, 2000);
}
END_TEST

/* The table has REFUSALS_MAX entries, one for each user and address, and counts further refusals in
 * its last. */
START_TEST(refusals_are_logged_once_a_minute)
{
    struct refusals *refusals = calloc(1, sizeof *refusals);
    struct refusal one = {.user = "a", .address = "10.0.0.1"}, due;
    ck_assert_ptr_nonnull(refusals_add(refusals, &one, 1000));
    for (unsigned i = 0; i < 50; i++)
        ck_assert_ptr_null(refusals_add(refusals, &one, 2000));
    ck_assert(!refusals_due(refusals, 60999, &due));
    ck_assert(refusals_due(refusals, 61000, &due));
    ck_assert_uint_eq(due.count, 50);
    ck_assert(!refusals_due(refusals, 61000, &due));
    ck_assert(!refusals_due(refusals, 121000, &due)); /* silent for a minute: forgotten */
    ck_assert_ptr_nonnull(refusals_add(refusals, &one, 121001));
    unsigned logged = 0;
    for (unsigned i = 0; i < 5000; i++) {
        snprintf(one.address, sizeof one.address, "10.0.1.%u", i);
        logged += refusals_add(refusals, &one, 122000) != NULL;
    }
    ck_assert_uint_eq(logged, REFUSALS_MAX - 1);
    free(refusals);
}
END_TEST

static void teardown(void)
{
    buf_release(&error);
}

int main(void)
{
    TCase *tcase = tcase_create("users");
    tcase_add_checked_fixture(tcase, NULL, teardown);
    tcase_add_test(tcase, names_are_found_and_lines_may_look_differently);
    tcase_add_test(tcase, words_count_from_left_to_right);
    tcase_add_test(tcase, any_line_end_ends_a_comment);
    tcase_add_test(tcase, errors_name_what_an_editor_has_done);
    tcase_add_test(tcase, keys_of_the_server_need_a_pattern_of_their_own);
    tcase_add_test(tcase, what_only_redis_has_changes_nothing);
    tcase_add_test(tcase, rules_of_redis_that_have_an_effect);
    tcase_add_test(tcase, what_is_denied_under_one_name_only_is_named);
    tcase_add_test(tcase, whether_anybody_can_log_in);
    tcase_add_test(tcase, a_pattern_of_their_own);
    tcase_add_test(tcase, passwords);
    tcase_add_test(tcase, an_error_never_shows_a_password);
    tcase_add_test(tcase, a_connection_ends_only_if_something_is_lost);
    SLOW(tcase_add_test(tcase, any_text_is_taken_or_refused));
    tcase_add_test(tcase, refusals_are_logged_once_a_minute);
    return run_case(tcase);
}

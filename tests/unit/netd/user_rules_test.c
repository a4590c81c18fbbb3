/* Tests the parser of the users file, which has Redis's ACL syntax: what each rule of a user's line
 * does, which lines are refused and why, and each limit at its boundary. */
#include <stdio.h>

#include "netd/commands/command.h"
#include "netd/users/users.h"
#include "tests/unit/run.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))

/* Parses a users file, and asserts that `part` is in the line that ACL LIST shows for its first
 * user, or in the error. */
static void expect(const char *text, bool is_valid, const char *part)
{
    struct buf said = {0};
    struct users *users = users_parse(span_str(text), &command_acts, "", &said);
    if (users != NULL)
        user_print(users->list[0], &said);
    buf_append(&said, "\n", 2);
    ck_assert_msg((users != NULL) == is_valid && strstr((char *)said.ptr, part) != NULL,
                  "%.200s: %.200s", text, (char *)said.ptr);
    users_free(users);
    buf_release(&said);
}

START_TEST(later_rules_override_earlier_ones)
{
    static const char *const cases[][2] = {
        {"", "off -@all"},
        {"on off", "off -@all"},
        {"on >x nopass", "on nopass -@all"},
        {"nopass >x", "off #*** -@all"},
        {">x >y >x", "off #*** #*** -@all"},
        {">x resetpass", "off -@all"},
        {"nopass resetpass", "off -@all"},
        {"on >x ~a +@all reset", "off -@all"},
        {"nopass ~* reset", "off -@all"},
        {"~a allkeys", "off ~* -@all"},
        {"~a ~*", "off ~* -@all"},
        {"~* resetkeys ~b", "off ~b -@all"},
        {"~a resetkeys", "off -@all"},
        {"%r~a %w~b %RW~c %W~d %R~d ~~ %R~", "off %R~a %W~b ~c ~d ~~ %R~ -@all"},
        {"+xadd allcommands -XLEN", "off +@all -xlen"},
        {"+xadd nocommands +ZADD +@READ", "off -@all +zadd +@read"},
        {"+@all -@all allchannels skip-sanitize-payload", "off -@all"},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        char line[100], shown[100];
        snprintf(line, sizeof line, "user a %s", cases[i][0]);
        snprintf(shown, sizeof shown, "user a %s\n", cases[i][1]);
        expect(line, true, shown);
    }
}
END_TEST

/* `operator` is the user of the node's own command line. The last case has 63 hex digits, and its
 * message ends with "them". "!~" is a valid name. */
START_TEST(a_wrong_line_is_refused_with_its_reason)
{
    static const char *const cases[][2] = {
        {"user", "a user's name has"},
        {"user a=b", "a user's name has"},
        {"user \"a\"", "a user's name has"},
        {"user a\\b", "a user's name has"},
        {"user a\x7f", "a user's name has"},
        {"user a\x01", "a user's name has"},
        {"user operator on", "the node's own"},
        {"user b\nuser a\nuser b", "two lines for the user b"},
        {"user a on (~a)", "user a, rule 2: selectors"},
        {"user a %~a", "a % without"},
        {"user a %X~a", "a % without"},
        {"user a %R", "a % without"},
        {"user a ~* ~a", "a pattern after ~*"},
        {"user a +", "no such command"},
        {"user a +@", "no such category"},
        {"user a +json.", "a word that isn't"},
        {"user a +other.get", "a word that isn't"},
        {"user a #2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25g", "SHA-256"},
        {"user a !2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25", "them\n"},
    };
    for (size_t i = 0; i < COUNT(cases); i++)
        expect(cases[i][0], false, cases[i][1]);
    expect("user !~", true, "user !~ off");
}
END_TEST

START_TEST(each_limit_can_be_reached_but_not_exceeded)
{
    static const struct {
        const char *start, *piece, *reason;
        unsigned limit;
        bool is_numbered;
    } cases[] = {
        {"user ", "a", "a user's name has", USER_NAME_LEN_MAX, false},
        {"user a ~", "a", "more than 512 bytes", USER_PATTERN_LEN_MAX, false},
        {"user a", " ~", "more than 64 patterns", USER_PATTERNS_MAX, true},
        {"user a", " >", "more than 16 passwords", USER_PASSWORDS_MAX, true},
        {"", "\nuser a", "more than 10000 users", USERS_MAX, true},
    };
    for (size_t i = 0; i < 2 * COUNT(cases); i++) {
        const bool exceeds = i % 2 == 1;
        struct buf text = {0};
        buf_printf(&text, "%s", cases[i / 2].start);
        for (unsigned number = 0; number < cases[i / 2].limit + exceeds; number++) {
            buf_printf(&text, "%s", cases[i / 2].piece);
            if (cases[i / 2].is_numbered)
                buf_printf(&text, "%u", number);
        }
        buf_append(&text, "", 1);
        expect((char *)text.ptr, !exceeds, exceeds ? cases[i / 2].reason : "user a");
        buf_release(&text);
    }
}
END_TEST

START_TEST(users_differ_if_any_password_or_permission_does)
{
    struct buf error = {0};
    struct users *users = users_parse(
        span_str("user a\nuser b on\nuser c nopass\nuser d >x\nuser e >y\nuser f >x >y\n"
                 "user g ~a\nuser h %R~a\nuser i ~*\nuser j +client\nuser k +client|id"),
        &command_acts, "", &error);
    ck_assert_ptr_nonnull(users);
    for (uint32_t i = 0; i < users->count; i++)
        for (uint32_t k = 0; k < users->count; k++)
            ck_assert_msg(user_equal(users->list[i], users->list[k]) == (i == k), "%s, %s",
                          users->list[i]->name, users->list[k]->name);
    users_free(users);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("user_rules");
    tcase_add_test(tcase, later_rules_override_earlier_ones);
    tcase_add_test(tcase, a_wrong_line_is_refused_with_its_reason);
    tcase_add_test(tcase, each_limit_can_be_reached_but_not_exceeded);
    tcase_add_test(tcase, users_differ_if_any_password_or_permission_does);
    return run_case(tcase);
}

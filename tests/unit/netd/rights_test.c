/* Tests permissions (*rights*): the keys that each command touches, what else it needs, and the
 * refusals. The tables of cases also require that ACL DRYRUN gives the same verdict as the command.
 *
 * The users are in Redis's ACL syntax: ~ allows reading and writing a pattern, %R~ and %W~ one of
 * them. The keys $all, $partition-N, $ce-CATEGORY and $et-TYPE stand for the events of many
 * streams. The client has no socket, and no command here reaches the storage. Only streams that
 * match own* may be deleted from.
 *
 * {a} is the partition key of stream a, and own{t} a stream under the key {t}. EPSEQ, EPSCAN, EPSUB
 * and EQUERY read a partition, and need its $partition-N, or else only MATCH patterns that are the
 * user's own. ECOMMIT appends (EVENT) under guards: EXPECT needs any access to its stream, INTACT
 * that or read access to the partition, UNLESS is checked like EQUERY, and ACK needs write access.
 * The token of INTACT ends with its partition in hex. The streams a, c and d are in the partitions
 * 28, 24 and 2. */
#include <stdio.h>

#include "common/operator_key.h"
#include "netd/clients/accounts.h"
#include "tests/unit/netd/command_run.h"
#include "tests/unit/run.h"

#define LINE_SIZE 400U
#define LETTERS   "abcdefghijklmnopqrstuvwxyzabcdefghijklmnopqrstuvwxyzabcdefghijklmnopqrstuvwxyz"
#define TOO_LONG  LETTERS LETTERS LETTERS LETTERS
/* These partition keys lie in the partitions 28 and 24, as the streams a and c do. */
#define KEY_28 "{a}"
#define KEY_24 "{c}"

static const char users_text[] =
    "user default on nopass ~* +@all\n"
    "user shop on nopass ~own* %R~read* %W~write* %R~$partition-28 ~$ce-own %R~$et-E "
    "%W~$partition-2 +@all\n"
    "user limited on nopass ~* +@all -xadd -eappend -xack -eunless -xdel -del -xtrim -client|list\n"
    "user named on nopass ~* +ecommit\n"
    "user appender on nopass ~own* +@all -xadd -xack -xtrim -del\n"
    "user adder on nopass ~own* +@all -eappend -eunless -xdel\n"
    "user trimless on nopass ~own* +@all -xtrim\n"
    "user auditor on nopass %R~$all %R~$et-* +@all\n"
    "user projector on nopass %R~$deletions-* %R~$et-* +@all\n"
    "user copier on nopass %W~* +@all\n";

static struct buf logged;

static void on_line(void *ctx, enum log_level level, const char *line)
{
    (void)ctx, (void)level;
    buf_printf(&logged, "%s\n", line);
}

static void log_in(const char *name)
{
    struct accounts *accounts = &run.clients.accounts;
    account_set(&run.client, users_find(accounts->users, span_str(name)), 0);
    memset(accounts->refusals, 0, sizeof *accounts->refusals);
    logged.len = 0;
}

static void setup(void)
{
    struct buf error = {0};
    run_setup();
    run.log = (struct log){.level = LOG_WARN, .sink = on_line};
    ck_assert(config_set(&run.config, "deletion.streams", "own*", "test", &error) == ERR_OK);
    run.clients.accounts =
        (struct accounts){.users = users_parse(span_str(users_text), &command_acts, "", &error),
                          .refusals = calloc(1, sizeof(struct refusals))};
    ck_assert_ptr_nonnull(run.clients.accounts.users);
}

static void teardown(void)
{
    account_set(&run.client, NULL, 0);
    users_free(run.clients.accounts.users);
    free(run.clients.accounts.refusals);
    buf_release(&logged);
    run_teardown();
}

static bool has_logged(const char *text)
{
    return logged.len > 0 && memmem(logged.ptr, logged.len, text, strlen(text)) != NULL;
}

static const char *dry_run(const char *user, const char *command)
{
    char line[LINE_SIZE];
    snprintf(line, sizeof line, "ACL DRYRUN %s %s", user, command);
    log_in("default");
    SEND(line);
    return take_reply();
}

static const char *send_as(const char *user, const char *command)
{
    log_in(user);
    SEND(command);
    return take_reply();
}

/* --- Keys --- */

/* `refused` is the key that the user shop lacks, or NULL if the user has all. */
static const struct {
    const char *command, *refused;
} key_cases[] = {
    {"PING", NULL},
    {"XINFO HELP", NULL},
    {"XLEN write", NULL},
    {"XLEN other", "other"},
    {"XRANGE read - +", NULL},
    {"XRANGE write - +", "write"},
    {"XINFO STREAM read", NULL},
    {"XINFO STREAM other", "other"},
    {"EXISTS own read write", NULL},
    {"EXISTS other own", "other"},
    {"EXISTS own own other", "other"},
    {"EMAPPEND {t} own{t} E write{t} E", NULL},
    {"EMAPPEND 7c9e6679-7425-40de-944b-e07fc1f90ae7 own E", NULL},
    {"EMAPPEND {t} own{t} E read{t} E", "read{t}"},
    {"EMAPPEND {t} read{t} E own{t} E", "read{t}"},
    {"XREAD COUNT 1 STREAMS own read 0 0", NULL},
    {"XREAD STREAMS $ce-own 0", NULL},
    {"XREAD STREAMS $all 0", "$all"},
    {"XREAD STREAMS own write 0 0", "write"},
    {"XREAD STREAMS write own 0 0", "write"},
    {"XREADGROUP GROUP g c STREAMS own read > >", NULL},
    {"XREADGROUP GROUP g c STREAMS own write > >", "write"},
    {"EPSEQ 28", NULL},
    {"EPSEQ 24", "$partition-24"},
    {"EPSCAN 28 - +", NULL},
    {"EPSCAN 24 - +", "$partition-24"},
    {"EPSCAN 24 - + MATCH own* MATCH read* EVENT 1 E", NULL},
    {"EPSCAN 24 - + MATCH own* TAGS a", NULL},
    {"EPSCAN 24 - + MATCH own* MATCH write*", "$partition-24"},
    {"EPSCAN 24 - + MATCH write* EVENT 1 own*", "$partition-24"},
    {"EPSCAN 24 - + EVENT 1 own*", "$partition-24"},
    {"EQUERY " KEY_28, NULL},
    {"EQUERY " KEY_24 " MATCH own*", NULL},
    {"EQUERY " KEY_24, "$partition-24"},
    {"ESUB own read", NULL},
    {"ESUB $ce-own", NULL},
    {"ESUB $all", "$all"},
    {"ESUB own write", "write"},
    {"ESUB write own", "write"},
    {"EPSUB 28", NULL},
    {"EPSUB * MATCH read*", NULL},
    {"EPSUB 28,29", "$partition-29"},
    {"EPSUB 27,28", "$partition-27"},
    {"ECOMMIT REQUEST r COMMAND own c EVENT own E p EVENT write E p", NULL},
    {"ECOMMIT REQUEST r COMMAND read c EVENT own E p", "read"},
    {"ECOMMIT REQUEST r EVENT own E p EVENT read E p EVENT own E p", "read"},
    {"ECOMMIT REQUEST r EXPECT read empty EXPECT write 0", NULL},
    {"ECOMMIT REQUEST r EXPECT a empty", "a"},
    {"ECOMMIT REQUEST r INTACT a 0@1c", NULL},
    {"ECOMMIT REQUEST r INTACT c 0@18", "$partition-24"},
    {"ECOMMIT REQUEST r INTACT d 0@2", "$partition-2"},
    {"ECOMMIT REQUEST r UNLESS 1 " KEY_28, NULL},
    {"ECOMMIT REQUEST r UNLESS 3 " KEY_24 " MATCH read*", NULL},
    {"ECOMMIT REQUEST r UNLESS 3 " KEY_24 " MATCH write*", "$partition-24"},
    {"ECOMMIT REQUEST r ACK write g 0-1@1", NULL},
    {"ECOMMIT REQUEST r ACK read g 0-1@1", "read"},
};

START_TEST(each_key_is_checked)
{
    char reason[LINE_SIZE];
    const char *command = key_cases[_i].command;
    if (key_cases[_i].refused == NULL) {
        ck_assert_str_eq(dry_run("shop", command), "+OK");
        return;
    }
    snprintf(reason, sizeof reason, "This user has no permissions to access the '%s' key",
             key_cases[_i].refused);
    ck_assert_str_eq(dry_run("shop", command), reason);
    ck_assert_str_eq(send_as("shop", command),
                     strncmp(command, "EQUERY", strlen("EQUERY")) == 0
                         ? "-NOPERM this user has no permissions to read all that the query may "
                           "match: it needs the key $partition-24, or MATCH patterns that are "
                           "among the user's own"
                         : "-NOPERM this user has no permissions to access one of the keys used as "
                           "arguments");
    ck_assert(has_logged("event=command.refused user=shop "));
}
END_TEST

static const struct {
    const char *user, *command;
} wrong_arguments[] = {
    {"shop", "EXISTS own " TOO_LONG},
    {"shop", "EMAPPEND nokey own E"},
    {"shop", "EMAPPEND {t} own{t} E other{t}"},
    {"shop", "XREAD COUNT x STREAMS own 0"},
    {"shop", "XREAD STREAMS own $partition-99 0 0"},
    {"shop", "XREAD STREAMS $ce- 0"},
    {"shop", "XREADGROUP GROUP g c COUNT x STREAMS own >"},
    {"shop", "EPSEQ x"},
    {"shop", "EPSCAN x - +"},
    {"shop", "EPSCAN 24 x +"},
    {"shop", "EPSCAN 24 - + NOTHING"},
    {"shop", "EQUERY nokey"},
    {"shop", "ESUB own FROM x"},
    {"shop", "ESUB $ce-own FROM x"},
    {"shop", "EPSUB 28 FROM x"},
    {"shop", "ECOMMIT REQUESTED r EVENT own E p"},
    {"shop", "ECOMMIT REQUEST r EVENT own E p EXPECT own x"},
    {"shop", "EAPPEND own E COMMAND_HASH x"},
    {"shop", "ESCAN $et-E x + DELETIONS"},
    {"limited", "ECOMMIT REQUEST r EVENT own E p NOTHING"},
};

START_TEST(wrong_arguments_get_the_error_that_any_user_gets)
{
    char usual[LINE_SIZE];
    const char *user = wrong_arguments[_i].user;
    const char *command = wrong_arguments[_i].command;
    snprintf(usual, sizeof usual, "%s", send_as("default", command));
    ck_assert_str_eq(send_as(user, command), usual);
    ck_assert(!has_logged("command.refused"));
    const char *said = dry_run(user, command);
    ck_assert_int_eq(said[0], '-');
    ck_assert_str_eq(strchr(said, ' '), strchr(usual, ' '));
}
END_TEST

/* --- Commands --- */

START_TEST(a_command_needs_its_rule_unless_it_logs_in)
{
    ck_assert_str_eq(send_as("named", "PING"),
                     "-NOPERM this user has no permissions to run the 'ping' command");
    ck_assert(has_logged("user=named address= command=PING count=1"));
    ck_assert_str_eq(send_as("limited", "CLIENT LIST"),
                     "-NOPERM this user has no permissions to run the 'client|list' command");
    ck_assert_str_eq(dry_run("limited", "CLIENT ID"), "+OK");
    ck_assert_str_eq(dry_run("limited", "XLEN $partition-99"), "+OK");
    ck_assert_str_eq(dry_run("named", "HELLO"), "+OK");
}
END_TEST

/* The numbers are the counts of arguments and of partitions. */
START_TEST(a_word_behind_the_arguments_is_no_subcommand)
{
    const struct resp_arg words[] = {{.value = span_str("CLIENT")}, {.value = span_str("LIST")}};
    const struct user *user = users_find(run.clients.accounts.users, span_str("limited"));
    const struct command *command = command_find(words[0].value);
    ck_assert_int_eq(rights_ask(user, command, words, 1, 32, &run.text), PERMITTED);
    ck_assert_int_eq(rights_ask(user, command, words, 2, 32, &run.text), NO_COMMAND);
}
END_TEST

START_TEST(a_word_behind_the_arguments_is_no_option)
{
    const struct resp_arg words[] = {
        {.value = span_str("EERASE")}, {.value = span_str("a")}, {.value = span_str("THROUGH")}};
    const struct user *user = users_find(run.clients.accounts.users, span_str("limited"));
    ck_assert_int_eq(rights_ask(user, command_find(words[0].value), words, 2, 32, &run.text),
                     NO_OTHER_COMMAND);
    ck_assert(span_equal(buf_span(&run.text), span_str("XDEL")));
}
END_TEST

START_TEST(a_refusal_aborts_the_transaction)
{
    log_in("shop");
    SEND("MULTI; XLEN other; EXEC");
    CHECK_REPLY_HAS("-EXECABORT ");
    SEND("MULTI; EAPPEND own E COMMAND_HASH 1; EXEC");
    CHECK_REPLY_HAS("-EXECABORT ");
}
END_TEST

/* --- Further needs --- */

#define LACKS(other, command)                                                                      \
    "this user has no permissions to run the '" other "' command, which " command " needs"
#define UNDELETABLE "write matches none of deletion.streams"

/* `logged` is the command that the log names. A NULL `reason` says that the command is allowed. */
static const struct {
    const char *user, *command, *reason, *logged;
} need_cases[] = {
    /* A command that does another's work needs that one's permission too, unless a rule names
     * ECOMMIT itself. DELETIONS is an option only where it isn't the value of another. */
    {"copier", "EAPPEND own E COMMAND_HASH 1", NULL, NULL},
    {"shop", "EAPPEND own E PAYLOAD COMMAND_HASH", NULL, NULL},
    {"shop", "EAPPEND own E COMMAND_HASH 1",
     "COMMAND_HASH needs the permission to write all streams", "EAPPEND"},
    {"named", "ECOMMIT REQUEST r UNLESS 1 {a} ACK a g 0-1@1 EVENT a E p", NULL, NULL},
    {"limited", "ECOMMIT REQUEST r EXPECT a empty", NULL, NULL},
    {"limited", "ECOMMIT REQUEST r EVENT a E p", LACKS("xadd", "ECOMMIT"), "XADD"},
    {"appender", "ECOMMIT REQUEST r UNLESS 3 {a} MATCH own* EVENT own E p", NULL, NULL},
    {"appender", "ECOMMIT REQUEST r ACK own g 0-1@1", LACKS("xack", "ECOMMIT"), "XACK"},
    {"adder", "ECOMMIT REQUEST r ACK own g 0-1@1 EVENT own E p", NULL, NULL},
    {"adder", "ECOMMIT REQUEST r UNLESS 3 {a} MATCH own*", LACKS("eunless", "ECOMMIT"), "EUNLESS"},
    {"shop", "ESCAN own - + STATE MATCH DELETIONS", NULL, NULL},
    {"shop", "ESCAN $ce-own - + DELETIONS", NULL, NULL},
    {"shop", "ESCAN $et-E - + MATCH DELETIONS", NULL, NULL},
    {"auditor", "ESCAN $et-E - + DELETIONS", NULL, NULL},
    {"projector", "ESCAN $et-E - + DELETIONS", NULL, NULL},
    {"shop", "ESCAN $et-E - + DELETIONS",
     "DELETIONS on this key shows those of all streams: it needs the permission to read "
     "$deletions-* or $all",
     "ESCAN"},
    {"adder", "EERASE own THROUGH 0", NULL, NULL},
    {"adder", "EERASE own VERSIONS 0", LACKS("xdel", "EERASE"), "XDEL"},
    {"appender", "EERASE own VERSIONS 0", NULL, NULL},
    {"appender", "EERASE own through 0", LACKS("del", "EERASE"), "DEL"},
    {"adder", "XDELEX own IDS 1 0-1", LACKS("xdel", "XDELEX"), "XDEL"},
    {"adder", "XACKDEL own g IDS 1 0-1", LACKS("xdel", "XACKDEL"), "XDEL"},
    {"appender", "XCFGSET own PERSIST", LACKS("xtrim", "XCFGSET"), "XTRIM"},
    {"auditor", "ESCHEDULES", NULL, NULL},
    {"shop", "ESCHEDULES", "ESCHEDULES needs the permission to read $all", "ESCHEDULES"},
    {"shop", "ESTATUS CLUSTER", NULL, NULL},
    {"shop", "ESTATUS node",
     "a node's status names the streams of all groups: this user needs the permission to read $all",
     "ESTATUS"},
    {"shop", "XDEL own 0-1", NULL, NULL},
    {"shop", "XADD write * a b", NULL, NULL},
    {"default", "DEL write PERSIST", UNDELETABLE, NULL},
    {"shop", "XADD own MAXLEN 1 * a b", NULL, NULL},
    {"shop", "XADD write MAXLEN ~ 1 * a b", NULL, NULL},
    {"shop", "XCFGSET write PERSIST", NULL, NULL},
    {"shop", "XCFGSET write MAXLEN 1", UNDELETABLE, NULL},
    {"shop", "XADD write MAXLEN 1 * a b", UNDELETABLE, NULL},
    {"default", "DEL own write own", UNDELETABLE, NULL},
    {"trimless", "XADD own MINID 1 * a b",
     "this user has no permissions to run the 'xtrim' command, which MAXLEN and MINID need",
     "XTRIM"},
};

START_TEST(a_dry_run_knows_what_else_a_command_needs)
{
    char text[LINE_SIZE];
    const char *user = need_cases[_i].user;
    const char *reason = need_cases[_i].reason;
    ck_assert_str_eq(dry_run(user, need_cases[_i].command), reason != NULL ? reason : "+OK");
    if (reason == NULL)
        return;
    snprintf(text, sizeof text, "-NOPERM %s", reason);
    ck_assert_str_eq(send_as(user, need_cases[_i].command), text);
    const char *command = need_cases[_i].logged;
    snprintf(text, sizeof text, "command=%s", command != NULL ? command : "");
    ck_assert(has_logged(text) == (command != NULL));
}
END_TEST

START_TEST(each_check_of_the_table_runs)
{
    static const struct {
        const char *command, *check;
    } rows[] = {
#define NEEDS(command, check, text) {command, #check},
#include "netd/commands/commands.def"
    };
    unsigned flagged = 0;
    for (unsigned i = 0; i < command_count; i++)
        flagged += (commands[i].flags & COMMAND_NEEDS_MORE) != 0;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const bool has_check = strcmp(rows[i].check, "NULL") != 0;
        const struct command *command = command_find(span_str(rows[i].command));
        ck_assert(((command->flags & COMMAND_NEEDS_MORE) != 0) == has_check);
        flagged -= has_check;
    }
    ck_assert_uint_eq(flagged, 0);
}
END_TEST

/* --- What handlers ask --- */

START_TEST(replies_show_what_the_user_may_read)
{
    const struct request request = {.replies = &run.client.replies, .services = &run.services};
    ck_assert(rights_show(&request, span_str("other"), KEY_READ));
    ck_assert(rights_cover_all(&request, KEY_READ));
    log_in("shop");
    ck_assert(rights_show(&request, span_str("read"), KEY_READ));
    ck_assert(!rights_show(&request, span_str("write"), KEY_READ));
    ck_assert(!rights_cover_all(&request, KEY_WRITE));
    log_in("copier");
    ck_assert(rights_cover_all(&request, KEY_WRITE) && !rights_cover_all(&request, KEY_READ));
}
END_TEST

START_TEST(only_the_operator_deletes_beyond_the_setting)
{
    const struct request request = {.replies = &run.client.replies, .services = &run.services};
    run.client.user = OPERATOR_USER;
    ck_assert(rights_may_trim(&request, span_str("other")));
    log_in("default");
    ck_assert(rights_may_trim(&request, span_str("own")));
    ck_assert(!rights_may_trim(&request, span_str("other")));
    log_in("shop");
    ck_assert(rights_may_trim(&request, span_str("own")));
}
END_TEST

#define COUNT(array) ((int)(sizeof(array) / sizeof *(array)))

int main(void)
{
    TCase *tcase = tcase_create("rights");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_loop_test(tcase, each_key_is_checked, 0, COUNT(key_cases));
    tcase_add_loop_test(tcase, wrong_arguments_get_the_error_that_any_user_gets, 0,
                        COUNT(wrong_arguments));
    tcase_add_test(tcase, a_command_needs_its_rule_unless_it_logs_in);
    tcase_add_test(tcase, a_word_behind_the_arguments_is_no_subcommand);
    tcase_add_test(tcase, a_word_behind_the_arguments_is_no_option);
    tcase_add_test(tcase, a_refusal_aborts_the_transaction);
    tcase_add_loop_test(tcase, a_dry_run_knows_what_else_a_command_needs, 0, COUNT(need_cases));
    tcase_add_test(tcase, each_check_of_the_table_runs);
    tcase_add_test(tcase, replies_show_what_the_user_may_read);
    tcase_add_test(tcase, only_the_operator_deletes_beyond_the_setting);
    return run_case(tcase);
}

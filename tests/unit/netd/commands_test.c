/* The table of commands, and what is decided before a command's handler is called. */
#include <ctype.h>
#include <stdlib.h>

#include "netd/clients/client.h"
#include "netd/commands/command.h"
#include "netd/env/posix.h"
#include "tests/unit/netd/one_client.h"
#include "tests/unit/run.h"

static struct config config;
static struct netd_env_posix env;
static struct clients clients;
static struct services services;
static struct client client;

static void setup(void)
{
    config_init(&config);
    clients = (struct clients){
        .config = &config,
    };
    netd_env_posix_init(&env, NULL); /* nothing here asks for the loop's time */
    services = (struct services){.env = &env.env, .config = &config, .clients = &clients};
    one_client_init(&client, &clients);
}

static void teardown(void)
{
    one_client_release(&client);
    buf_release(&services.error);
    buf_release(&services.entry);
    buf_release(&services.extensions);
    config_release(&config);
}

/* Sends a line of words, and expects an answer that begins so. */
static void expect(const char *line, const char *answer)
{
    struct resp_arg args[8];
    uint32_t count = 0;
    client.replies.out.len = 0;
    for (const char *at = line; *at != '\0'; at += at[0] == ' ') {
        size_t len = strcspn(at, " ");
        args[count++] = (struct resp_arg){.value = span_of(at, len), .type = RESP_STRING};
        at += len;
    }
    ck_assert(command_start(&services, &client, args, count));
    buf_append(&client.replies.out, "", 1);
    const char *got = (const char *)client.replies.out.ptr;
    ck_assert_msg(strncmp(got, answer, strlen(answer)) == 0, "%s: %s", line, got);
}

START_TEST(the_table_is_sound)
{
    for (unsigned i = 0; i < command_count; i++) {
        const struct command *command = &commands[i];
        char name[32];
        ck_assert_ptr_eq(command_find(span_str(command->name)), command);
        ck_assert_ptr_eq(command_find(span_str(command_lower_name(command, name))), command);
        ck_assert_uint_eq(strlen(name), strlen(command->name));
        for (const char *c = command->name; *c != '\0'; c++)
            ck_assert_msg(isupper(*c), "%s", command->name);
        ck_assert_int_ne(command->arity, 0);
        ck_assert_int_le(abs(command->key), abs(command->arity));
        ck_assert(strcmp(command->group, "groups") == 0 || strcmp(command->name, "XACKDEL") == 0 ||
                  ((command->flags & COMMAND_WRITE) != 0) == (command->class == CLASS_APPEND));
        ck_assert_int_eq(command->summary[strlen(command->summary) - 1], '.');
    }
    ck_assert_ptr_null(command_find(span_str("EAPPENDS")));
    ck_assert_ptr_null(command_find(span_str("")));
}
END_TEST

START_TEST(what_is_refused_before_the_handler)
{
    expect("PING", "+PONG\r\n");
    expect("ping a b", "-ERR ");
    expect("echo", "-ERR wrong number of arguments for 'echo' command\r\n");
    expect("GOT key", "-ERR unknown command 'GOT', with args beginning with: 'key' \r\n");
    ck_assert_uint_eq(clients.requests.errors, 3);
    ck_assert_uint_eq(services.stats.commands, 4);
}
END_TEST

START_TEST(a_transaction_is_queued_and_carried_out)
{
    expect("EXEC", "-ERR EXEC without MULTI\r\n");
    expect("MULTI", "+OK\r\n");
    expect("MULTI", "-ERR MULTI calls can not be nested\r\n");
    expect("EXEC", "*0\r\n");
    expect("MULTI", "+OK\r\n");
    expect("PING", "+QUEUED\r\n");
    expect("ECHO a", "+QUEUED\r\n");
    expect("PING a b", "+QUEUED\r\n");
    expect("EXEC", "*3\r\n+PONG\r\n$1\r\na\r\n-ERR ");
    expect("PING", "+PONG\r\n");
}
END_TEST

START_TEST(a_refused_command_refuses_its_transaction)
{
    static const char *const refused[] = {"GET a",          "PING",      "SCAN 0",
                                          "XADD s 7-2 a b", "EAPPEND s", "XADD $all * a b"};
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
        bool good = strcmp(refused[i], "PING") == 0;
        expect("MULTI", "+OK\r\n");
        expect(refused[i], good ? "+QUEUED" : "-");
        expect("PING", "+QUEUED\r\n");
        expect("EXEC", good ? "*2\r\n" : "-EXECABORT ");
    }
    expect("MULTI", "+OK\r\n");
    expect("XADD s * a b", "+QUEUED\r\n");
    expect("DISCARD", "+OK\r\n");
    expect("DISCARD", "-ERR DISCARD without MULTI\r\n");
}
END_TEST

START_TEST(who_has_not_logged_in_may_only_do_so)
{
    client.authenticated = false;
    free(config.network.password);
    config.network.password = strdup("secret");
    expect("PING", "-NOAUTH ");
    expect("UNKNOWN", "-NOAUTH ");
    expect("HELLO 4", "-NOPROTO ");
    expect("QUIT", "+OK\r\n");
    ck_assert(client.no_more);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("commands");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, the_table_is_sound);
    tcase_add_test(tcase, what_is_refused_before_the_handler);
    tcase_add_test(tcase, a_transaction_is_queued_and_carried_out);
    tcase_add_test(tcase, a_refused_command_refuses_its_transaction);
    tcase_add_test(tcase, who_has_not_logged_in_may_only_do_so);
    return run_case(tcase);
}

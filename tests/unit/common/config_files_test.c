/* Tests configuration as people really have it: keys without a value, files that other systems have
 * written, paths that only a shell would expand, and secrets in files of their own. parse() reads a
 * text as the file f.yaml into the global `config`, and check_error compares the whole error
 * message.
 *
 * Each test starts from the defaults, such as 4 buckets. The fourth argument of config_set names
 * the value's origin, with which its errors begin. config_finish validates the whole configuration,
 * derives dependent keys, and reads the secret files. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/unit/common/config_support.h"

START_TEST(keys_without_a_value_have_their_default)
{
    ck_assert_int_eq(parse("network:\n  # max_clients: 7\nbucket:\n  count:\n  ids: null\n"
                           "cluster: {name: ~}\nlog_level:\nnodes:\n"),
                     ERR_OK);
    ck_assert_int_eq(parse("network:\n  password:\n  max_clients: \"8\"\nnodes:\n-\n- dir:\n"),
                     ERR_OK);
    char *env[] = {"SIERRADB_BUCKET_COUNT=", "SIERRADB_NETWORK_CLIENT_ADDRESS=",
                   "SIERRADB_HTTP_ADDRESS=", NULL};
    ck_assert_int_eq(config_load_env(&config, env, &error), ERR_OK);
    ck_assert_uint_eq(config.bucket.count, 4);
    ck_assert_uint_eq(config.bucket.ids_count, 0);
    ck_assert_uint_eq(config.network.max_clients, 8);
    ck_assert_str_eq(config.cluster.name, "sierradb");
    ck_assert_str_eq(config.network.password, "");
    ck_assert_str_eq(config.http.address, ""); /* here, empty means no console */
    ck_assert_uint_eq(config_node_entries(&config), 2);
    ck_assert_int_eq(parse("network:\n  password: # none yet\n"), ERR_OK);
    check_parse_error("dir:\ndir: x\n", "f.yaml:2: dir: expected a path in UTF-8 without control "
                                        "characters, got it a second time\n");
}
END_TEST

/* The passwords are encoded as json.dumps, Notepad and PowerShell write them. */
START_TEST(files_come_from_other_systems)
{
    static const char json[] =
        "{\"network\": {\"password\": \"\\\\ud83d caf\\u00e9 \\ud83d\\udd11\"},\r\n"
        "\t\"bucket\": {\"count\": 8}, \"segment.compression\": false}\r\n";
    static const char expected[] = "\\ud83d caf\u00e9 \U0001f511";
    ck_assert_int_eq(parse(json), ERR_OK);
    ck_assert_str_eq(config.network.password, expected);
    ck_assert_uint_eq(config.bucket.count, 8);
    ck_assert(!config.segment.compression);
    ck_assert_int_eq(parse("\xef\xbb\xbf{\"network\": {\"password\": \"\\ud83d\\udd11\"}}"),
                     ERR_OK);
    ck_assert_str_eq(config.network.password, "\U0001f511");
    ck_assert_int_eq(parse("\xef\xbb\xbfnetwork:\r\n  password: 'x \\ud83d\\udd11'\r\n"), ERR_OK);
    ck_assert_str_eq(config.network.password, "x \\ud83d\\udd11");
    static const char wide[] = "\0d\0i\0r\0:\0 \0/\0w\0\r\0\n"; /* UTF-16, an odd number of bytes */
    struct buf utf16 = {0};
    buf_append(&utf16, "\xff\xfe", 2);
    buf_append(&utf16, wide + 1, sizeof wide - 1);
    const struct span others[] = {buf_span(&utf16), span_of(utf16.ptr + 2, utf16.len - 2),
                                  span_str("# caf\xe9\ndir: /w\n")};
    for (size_t i = 0; i < sizeof others / sizeof *others; i++) {
        ck_assert_int_eq(config_parse(&config, others[i], "f.yaml", &error), ERR_CONFIG);
        check_error("f.yaml isn't UTF-8: see `file --mime-encoding`, and run `iconv -f ENCODING -t "
                    "UTF-8`\n");
        buf_clear(&error, 0);
    }
    buf_release(&utf16);
}
END_TEST

START_TEST(paths_are_no_orders_for_a_shell)
{
    setenv("HOME", "/home/ann", 1);
    static const struct {
        const char *path, *advice;
    } cases[] = {{"~/events", ": write /home/ann/events"},
                 {"$HOME/events", ": write /home/ann/events"},
                 {"${HOME}/events", ": write /home/ann/events"},
                 {"~bob/events", ""},
                 {"/srv/${NODE}/data", ""}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char expected[256];
        ck_assert_int_eq(config_set(&config, "dir", cases[i].path, "--dir", &error), ERR_OK);
        ck_assert_int_eq(config_finish(&config, &error), ERR_CONFIG);
        snprintf(expected, sizeof expected,
                 "--dir: dir: expected a path without ~ and variables, which only a shell knows, "
                 "got '%s'%s\n",
                 cases[i].path, cases[i].advice);
        check_error(expected);
        buf_clear(&error, 0);
    }
    ck_assert_int_eq(config_set(&config, "network.password_file", "~/password", "-x", &error),
                     ERR_OK);
    ck_assert_int_eq(config_set(&config, "dir", "data", "--dir", &error), ERR_OK);
    ck_assert_int_eq(config_finish(&config, &error), ERR_CONFIG);
    check_error("-x: network.password_file: expected a path without ~ and variables, which only a "
                "shell knows, got '~/password': write /home/ann/password\n");
    buf_clear(&error, 0);
    ck_assert_int_eq(config_set(&config, "network.password_file", "", "-x", &error), ERR_OK);
    ck_assert_int_eq(config_set(&config, "dir", "\u201c/data\u201d", "--dir", &error), ERR_OK);
    ck_assert_int_eq(config_finish(&config, &error), ERR_CONFIG);
    check_error("--dir: dir: expected a path, got typographic quotes: '\u201c/data\u201d'\n");
    buf_clear(&error, 0);
    /* A directory with such a name, which an earlier start may have made, keeps working. */
    char there[] = "/tmp/config_test$x.XXXXXX";
    ck_assert_ptr_nonnull(mkdtemp(there));
    ck_assert_int_eq(config_set(&config, "dir", there, "--dir", &error), ERR_OK);
    ck_assert_int_eq(config_finish(&config, &error), ERR_OK);
    ck_assert_int_eq(config_finish(&config, &error), ERR_OK); /* child processes repeat the call */
    rmdir(there);
}
END_TEST

/* Creates a file in /tmp with this content and mode, and sets cluster.secret_file to its path. The
 * file may be readable by its group, but a mode with any of the bits 027 is refused. */
static void give_secret_file(const char *content, size_t len, mode_t mode, char path[static 32])
{
    snprintf(path, 32, "/tmp/config_test.XXXXXX");
    int fd = mkstemp(path);
    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(write(fd, content, len), (ssize_t)len);
    ck_assert_int_eq(fchmod(fd, mode), 0);
    close(fd);
    ck_assert_int_eq(config_set(&config, "cluster.secret_file", path, "-x", &error), ERR_OK);
}

/* A file may have two secrets. The node uses the first, and accepts both. */
static void use_two_secrets(char *path)
{
    ck_assert_str_eq(config.cluster.old_secret, "");
    ck_assert_int_eq(config_set(&config, "cluster.secret", "", "-x", &error), ERR_OK);
    give_secret_file("0123456789abcdef\r\nfedcba9876543210\r\n", 36, 0600, path);
    ck_assert_int_eq(config_finish(&config, &error), ERR_OK);
    unlink(path);
    ck_assert_str_eq(config.cluster.secret, "0123456789abcdef");
    ck_assert_str_eq(config.cluster.old_secret, "fedcba9876543210");
}

START_TEST(the_secret_may_come_from_a_file)
{
    char path[32], expected[320];
    char *env[] = {"SIERRADB_NETWORK_PEERS=a:1,b:1,c:1", "SIERRADB_NODE_INDEX=2", NULL};
    ck_assert_int_eq(config_load_env(&config, env, &error), ERR_OK);
    give_secret_file("0123456789abcdef \n\n", 19, 0640, path);
    ck_assert_int_eq(config_finish(&config, &error), ERR_OK);
    unlink(path);
    ck_assert_str_eq(config.cluster.secret, "0123456789abcdef");
    ck_assert_uint_eq(config.node.count, 3);
    ck_assert_uint_eq(config.replication.factor, 3);
    ck_assert_int_eq(config_set(&config, "cluster.secret", "", "-x", &error), ERR_OK);
    give_secret_file("\xef\xbb\xbf"
                     "0123456789abcdef\r\n",
                     21, 0600, path); /* Notepad writes a BOM and CRLF */
    ck_assert_int_eq(config_finish(&config, &error), ERR_OK);
    unlink(path);
    ck_assert_str_eq(config.cluster.secret, "0123456789abcdef");
    use_two_secrets(path);
    /* Child processes get the secret itself from config_print, because they may not even see the
     * file. config_print_shown is for people, and hides it. */
    struct buf printed = {0}, shown = {0};
    struct config child;
    config_print(&config, &printed);
    config_init(&child);
    ck_assert_int_eq(config_parse(&child, buf_span(&printed), "config", &error), ERR_OK);
    ck_assert_int_eq(config_finish(&child, &error), ERR_OK);
    ck_assert_str_eq(child.cluster.secret, "0123456789abcdef");
    ck_assert_str_eq(child.cluster.old_secret, "fedcba9876543210");
    ck_assert_str_eq(child.network.peers.list[1].host, "b");
    config_release(&child);
    config_print_shown(&config, &shown);
    buf_append_zeros(&shown, 1);
    ck_assert_ptr_null(strstr((char *)shown.ptr, "0123456789abcdef"));
    ck_assert_ptr_nonnull(strstr((char *)shown.ptr, "\n  secret: \"(hidden)\"\n"));
    ck_assert_ptr_nonnull(strstr((char *)shown.ptr, "\n  password: \"\"\n"));
    buf_release(&printed);
    buf_release(&shown);

    static const struct {
        const char *content;
        size_t len;
        mode_t mode;
        const char *error;
    } wrong[] = {
        {"0123456789abcdef", 16, 0644,
         "a file that nobody else may use (chmod 600), got mode 644 of '%s'"},
        {"0123456789abcdef", 16, 0620,
         "a file that nobody else may use (chmod 600), got mode 620 of '%s'"},
        {"\n", 1, 0600,
         "one or two secrets, but '%s' has only comments or empty lines. If the whole line is the "
         "secret, don't shorten it, but give it as cluster.secret or cluster.old_secret"},
    };
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        ck_assert_int_eq(config_set(&config, "cluster.secret", "", "-x", &error), ERR_OK);
        give_secret_file(wrong[i].content, wrong[i].len, wrong[i].mode, path);
        ck_assert_int_eq(config_finish(&config, &error), ERR_CONFIG);
        unlink(path);
        char text[256];
        snprintf(text, sizeof text, wrong[i].error, path);
        snprintf(expected, sizeof expected, "-x: cluster.secret_file: expected %s\n", text);
        check_error(expected);
        error.len = 0;
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("config_files");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, keys_without_a_value_have_their_default);
    tcase_add_test(tcase, files_come_from_other_systems);
    tcase_add_test(tcase, paths_are_no_orders_for_a_shell);
    tcase_add_test(tcase, the_secret_may_come_from_a_file);
    return run_case(tcase);
}

/* Tests that each reader of a file of secrets finds the secret in the forms that people save,
 * refuses all other forms, and still derives the keys of stored archives. */
#include <openssl/evp.h>
#include <stdio.h>
#include <unistd.h>

#include "archived/object/key.h"
#include "archived/storage/credentials.h"
#include "tests/unit/common/config_support.h"

#define SECRET   "6b1f0e8d2c4a47c9b3a1d5e7f9081726"
#define OTHER    "00112233445566778899aabbccddeeff"
#define COMMENT  "# managed by the deployment of the shop, do not edit"
#define COUNT(a) ((int)(sizeof(a) / sizeof *(a)))
/* The span of a literal, which may have zero bytes. */
#define BYTES(text) {(const uint8_t *)(text), sizeof(text) - 1}
/* In UTF-16: "# café", CRLF, SECRET, CRLF. */
#define WIDE                                                                                       \
    "#\0 \0c\0a\0f\0\xe9\0\r\0\n\0006\0b\0001\0f\0000\0e\0008\0d\0002\0c\0004\0a\0004\0007\0c\0"   \
    "9\0b\0003\0a\0001\0d\0005\0e\0007\0f\0009\0000\0008\0001\0007\0002\0006\0\r\0\n\0"

/* All ids of keys in this file were computed by version 0.7.0. */
#define SECRET_ID 0x9c5e7a83U
#define OTHER_ID  0x89ad071dU

static const char *const forms[] = {
    SECRET,
    SECRET "\n",
    "\ufeff" SECRET "\r\n",
    SECRET " \t\n\n",
    "\n\n \t" SECRET "\n",
    COMMENT "\n" SECRET "\n",
    "\ufeff" COMMENT "\r\n" SECRET "\r\n",
    COMMENT "\r" SECRET "\r",
    COMMENT "\n\ufeff" SECRET "\n" COMMENT,
    "  " COMMENT "\n\t#\n  " SECRET "\n",
    "#" OTHER "\n" SECRET "\n",
    "####################\n# shop\n####################\n\n" SECRET "\n\n# end\n",
    "# \u8bf7\u4e0d\u8981\u7f16\u8f91 \U0001f511\n" SECRET "\n",
};

static const struct {
    struct span text;
    const char *why;
} refused[] = {
    {BYTES(SECRET " # the shop\n"), "several words in line 1"},
    {BYTES(COMMENT "\r\n" SECRET "\t" OTHER), "several words in line 2"},
    {BYTES("; managed by the deployment\n" SECRET), "several words in line 1"},
    {BYTES("// managed by the deployment\n" SECRET), "several words in line 1"},
    {BYTES("----------------------------------------\n" SECRET), "only punctuation in line 1"},
    {BYTES(";\n"), "only punctuation in line 1"},
    {BYTES(SECRET "\u00a0\n"), "an invisible character in line 1"},
    {BYTES("\u200b" SECRET), "an invisible character in line 1"},
    {BYTES(" \ufeff#" SECRET), "an invisible character in line 1"},
    {BYTES(SECRET "\x1a"), "an invisible character in line 1"},
    {BYTES("# cl\xe9\n" SECRET "\n"), "iconv"},
    {BYTES("\xff\xfe" WIDE), "iconv"},
    {BYTES("a\0b\0c\0"), "iconv"},
};

static const char *const without_secret[] = {
    "\n", COMMENT, "  " COMMENT "\r\n\r\n", "#" SECRET "\n", COMMENT "\n#" SECRET "\n",
};

/* Key files, with the ids of the key without their comments, and of their whole text. The first
 * three follow the rule. */
static const struct {
    struct span text;
    uint64_t id, whole_id;
} stored[] = {
    {BYTES(COMMENT "\n" SECRET "\n"), SECRET_ID, 0x579282db},
    {BYTES("\ufeff" COMMENT "\r\n\r\n  " SECRET "\r\n# caf\u00e9\r\n"), SECRET_ID, 0x51c50a9b},
    {BYTES("\"" SECRET "\"\n"), 0x9654fedb, 0x9654fedb},
    {BYTES(SECRET " # the shop\n"), SECRET_ID, 0x4ac045f5},
    {BYTES("; shop\n" SECRET "\n"), SECRET_ID, 0x0f54cf87},
    {BYTES(SECRET "\u00a0\n"), SECRET_ID, 0x2accf4db},
    {BYTES("# cl\xe9\n" SECRET "\n"), SECRET_ID, 0x14a54f47},
    {BYTES("\xff\xfe" WIDE), SECRET_ID, 0xfb32e111},
    {BYTES(SECRET "\n" OTHER "\n"), 0x529871bf, 0x529871bf},
    {BYTES("#" SECRET "\n"), 0xf5bb30a5, 0xf5bb30a5},
    {BYTES("#1 of all the passphrases that the shop has\n"), 0x92ca4561, 0x92ca4561},
    {BYTES(COMMENT "\n"), 0x9b3bc32f, 0x9b3bc32f},
    {BYTES("#\x01\x9c" OTHER "\n\xfa\x02" SECRET), 0x9251b28b, 0x9251b28b},
};
#define STORED_BY_THE_RULE 3

static const char *const settings[] = {"cluster.secret_file", "network.password_file"};

/* Reads the text into a new configuration, as the file that `key` names. */
static enum err configure(const char *key, struct span text)
{
    char path[] = "/tmp/secret_files.XXXXXX";
    const int fd = mkstemp(path);
    ck_assert_int_eq(write(fd, text.ptr, text.len), (ssize_t)text.len);
    close(fd);
    config_release(&config);
    config_init(&config);
    ck_assert_int_eq(config_set(&config, key, path, "-x", &error), ERR_OK);
    const enum err err = config_finish(&config, &error);
    unlink(path);
    return err;
}

/* Checks that the error has this part and no secret, and clears it. */
static void expect_refusal(const char *part)
{
    buf_append_zeros(&error, 1);
    const char *text = (const char *)error.ptr;
    ck_assert_msg(strstr(text, part) != NULL, "%s", text);
    ck_assert(!strstr(text, SECRET) && !strstr(text, OTHER) && !strstr(text, "managed"));
    error.len = 0;
}

/* Returns the id of the key that encrypts, or 0 if the file is refused. */
static uint64_t key_of(struct span text)
{
    struct buf keys = {0};
    const bool is_key = archive_key_parse_file(text, &keys, &error);
    const uint64_t id = is_key ? BUF_ITEMS(struct archive_key, &keys)->id : 0;
    buf_release(&keys);
    return id;
}

static bool has_key(typeof(archive_key_parse_list) *reader, struct span text, uint64_t id)
{
    struct buf keys = {0};
    ck_assert(reader(text, &keys, &error));
    const bool has = keys.len > 0 && archive_key_find(BUF_ITEMS(struct archive_key, &keys), id);
    buf_release(&keys);
    return has;
}

static bool lists(const char *text, uint64_t id)
{
    return has_key(archive_key_parse_list, span_str(text), id);
}

START_TEST(only_the_secret_counts)
{
    const struct span text = span_str(forms[_i]);
    struct buf token = {0};
    ck_assert_int_eq(configure("cluster.secret_file", text), ERR_OK);
    ck_assert_str_eq(config.cluster.secret, SECRET);
    ck_assert_str_eq(config.cluster.old_secret, "");
    ck_assert_int_eq(configure("network.password_file", text), ERR_OK);
    ck_assert_str_eq(config.network.password, SECRET);
    ck_assert_uint_eq(key_of(text), SECRET_ID);
    ck_assert(lists(forms[_i], SECRET_ID));
    ck_assert(credentials_parse_token(text, &token, &error));
    ck_assert(span_equal(buf_span(&token), span_str(SECRET)));
    buf_release(&token);
}
END_TEST

START_TEST(any_other_line_is_refused)
{
    const struct span text = refused[_i].text;
    struct buf found = {0};
    for (int i = 0; i < COUNT(settings); i++) {
        ck_assert_int_eq(configure(settings[i], text), ERR_CONFIG);
        expect_refusal(refused[_i].why);
    }
    ck_assert_uint_eq(key_of(text), 0);
    expect_refusal(refused[_i].why);
    ck_assert(!archive_key_parse_list(text, &found, &error));
    expect_refusal(refused[_i].why);
    ck_assert(!credentials_parse_token(text, &found, &error));
    expect_refusal(refused[_i].why);
    buf_release(&found);
}
END_TEST

START_TEST(a_comment_is_never_a_secret)
{
    const struct span text = span_str(without_secret[_i]);
    struct buf token = {0};
    for (int i = 0; i < COUNT(settings); i++) {
        ck_assert_int_eq(configure(settings[i], text), ERR_CONFIG);
        expect_refusal("only comments");
    }
    ck_assert_uint_eq(key_of(text), 0);
    expect_refusal("outside comments");
    ck_assert(!credentials_parse_token(text, &token, &error));
    expect_refusal("no token");
}
END_TEST

START_TEST(a_word_counts_whole)
{
    static const char *const words[] = {"\"quoted\"", "a#b", ";a", "--a", "caf\u00e9"};
    for (int i = 0; i < COUNT(words); i++) {
        ck_assert_int_eq(configure("network.password_file", span_str(words[i])), ERR_OK);
        ck_assert_str_eq(config.network.password, words[i]);
    }
}
END_TEST

START_TEST(each_file_has_its_number_of_secrets)
{
    const char *two = "# new\n" SECRET "\n\n# old\n" OTHER "\n";
    struct buf keys = {0};
    ck_assert_int_eq(configure("cluster.secret_file", span_str(two)), ERR_OK);
    ck_assert_str_eq(config.cluster.secret, SECRET);
    ck_assert_str_eq(config.cluster.old_secret, OTHER);
    ck_assert_int_eq(configure("cluster.secret_file", span_str(SECRET "\n" OTHER "\n" OTHER)),
                     ERR_CONFIG);
    expect_refusal("a secret too many in line 3");
    ck_assert_int_eq(configure("network.password_file", span_str(two)), ERR_CONFIG);
    expect_refusal("a secret too many in line 5");
    ck_assert_uint_eq(key_of(span_str(two)), 0);
    expect_refusal("a secret too many in line 5");
    ck_assert(lists(two, SECRET_ID) && lists(two, OTHER_ID));
    ck_assert(!archive_key_parse_list(span_str(SECRET "\n\nshort\n"), &keys, &error));
    expect_refusal("fewer than 32 characters in its key number 2");
    buf_release(&keys);
}
END_TEST

START_TEST(a_key_file_decrypts_with_its_whole_text_too)
{
    const struct span text = stored[_i].text;
    struct buf list = {0};
    ck_assert_uint_eq(key_of(text), stored[_i].id);
    ck_assert(has_key(archive_key_parse_file, text, stored[_i].whole_id));
    buf_printf(&list, "# keys\n" OTHER "\n# 2025\n%s# 2026\n" OTHER "0\n", (const char *)text.ptr);
    ck_assert(has_key(archive_key_parse_list, buf_span(&list), stored[_i].whole_id));
    buf_release(&list);
}
END_TEST

/* The list gets the file in base64, and beside it the file's key as one word. */
START_TEST(the_list_holds_the_keys_of_any_file)
{
    const struct span text = stored[_i].text;
    uint8_t encoded[256];
    char list[400];
    ck_assert(_i < STORED_BY_THE_RULE || key_of(text) == 0);
    EVP_EncodeBlock(encoded, text.ptr, (int)text.len);
    (void)snprintf(list, sizeof list, SECRET "\nbase64:%s\n", (const char *)encoded);
    ck_assert(lists(list, stored[_i].id) && lists(list, stored[_i].whole_id));
}
END_TEST

START_TEST(a_list_keeps_its_older_keys_but_no_remark)
{
    ck_assert(lists(SECRET "\n" OTHER "\n", 0x529871bf));
    ck_assert(lists(OTHER "\n" COMMENT "\n#" SECRET "\n", 0xf5bb30a5));
    ck_assert(lists(OTHER "\n" COMMENT "\n#" SECRET "\n", 0x41ca89bb));
    ck_assert(lists("#1 of all the passphrases that the shop has\n", 0x92ca4561));
    ck_assert(!lists(COMMENT "\n", 0x9b3bc32f) && !lists(COMMENT "\n" SECRET "\n", 0x9b3bc32f));
}
END_TEST

START_TEST(credentials_have_the_syntax_of_aws)
{
    const char *text = "\ufeff; shop\r\n[default] # ours\r\naws_access_key_id = id # 2026\r\n"
                       "aws_secret_access_key = #" SECRET "\r\n  # aws_secret_access_key = " OTHER
                       "\r\naws_session_token = # none\r\n";
    struct credentials found;
    struct buf token = {0};
    ck_assert(credentials_parse(span_str(text), span_str("default"), &found));
    ck_assert_str_eq(found.id, "id");
    ck_assert_str_eq(found.secret, "#" SECRET);
    ck_assert_str_eq(found.token, "");
    ck_assert(credentials_take_token(span_str("Basic abcd\n"), &token));
    ck_assert(span_equal(buf_span(&token), span_str("Basic abcd")));
    buf_release(&token);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("secret files");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_loop_test(tcase, only_the_secret_counts, 0, COUNT(forms));
    tcase_add_loop_test(tcase, any_other_line_is_refused, 0, COUNT(refused));
    tcase_add_loop_test(tcase, a_comment_is_never_a_secret, 0, COUNT(without_secret));
    tcase_add_test(tcase, a_word_counts_whole);
    tcase_add_test(tcase, each_file_has_its_number_of_secrets);
    tcase_add_loop_test(tcase, a_key_file_decrypts_with_its_whole_text_too, 0, STORED_BY_THE_RULE);
    tcase_add_loop_test(tcase, the_list_holds_the_keys_of_any_file, 0, COUNT(stored));
    tcase_add_test(tcase, a_list_keeps_its_older_keys_but_no_remark);
    tcase_add_test(tcase, credentials_have_the_syntax_of_aws);
    return run_case(tcase);
}

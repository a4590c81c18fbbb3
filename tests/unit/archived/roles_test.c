/* Tests how the archive, a backup in S3 or a storage like it, reaches a cloud: the validation of
 * its settings, the parsing of replies from providers of temporary credentials, and the times of
 * renewals. No error may quote a secret or a token.
 * No test here makes a request. Parsers of URLs return an error text, or NULL on success. */
#include <stdio.h>
#include <stdlib.h>

#include "archived/storage/access.h"
#include "archived/storage/reply.h"
#include "tests/unit/run.h"

#define MINUTE_MS 60000ULL
#define S3        "archive:\n  url: s3://shop\n  endpoint: https://s3.example\n"
#define INSTANCE  S3 "  credentials_provider: instance\n  credentials_url: http://localhost:1\n"

static bool is(struct span text, const char *expected)
{
    return span_equal(text, span_str(expected));
}

/* Parses and validates a configuration. *error gets the message, ended by a NUL. */
static bool configure(struct config *config, const char *text, struct buf *error)
{
    config_init(config);
    error->len = 0;
    const bool is_good = config_parse(config, span_str(text), "file", error) == ERR_OK &&
                         config_finish(config, error) == ERR_OK;
    buf_append_zeros(error, 1);
    return is_good;
}

/* A provider's reply has secrets, so plain HTTP is allowed only to loopback and link-local
 * addresses, and to the IPv6 range of AWS's own providers. */
START_TEST(plain_http_stays_on_the_machine_or_its_link)
{
    static const char *const right[] = {"https://sts.example",    "https://10.0.0.1:8443/a?b=c",
                                        "http://localhost:8080/", "http://127.1.2.3/a",
                                        "http://[::1]:80",        "http://169.254.0.9",
                                        "http://[fd00:ec2::9]/v1"};
    static const char *const wrong[] = {"http://sts.example",
                                        "http://10.0.0.1",
                                        "http://169.255.0.9",
                                        "http://[fd00:ec3::9]",
                                        "http://127.0.0.1.example",
                                        "http://localhost.example",
                                        "http://localhost:1@example",
                                        "http://127.0.0.1:x.example",
                                        "http://[::1].example",
                                        "http://0177.0.0.1",
                                        "http://localhost/a b",
                                        "https://me:secret@example",
                                        "https://",
                                        "ftp://localhost",
                                        "localhost"};
    struct span origin;
    for (size_t i = 0; i < sizeof right / sizeof *right; i++)
        ck_assert_msg(archive_provider_url_parse(right[i], &origin) == NULL, "%s", right[i]);
    ck_assert(is(origin, "http://[fd00:ec2::9]"));
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        ck_assert_msg(archive_provider_url_parse(wrong[i], &origin) != NULL, "%s", wrong[i]);
}
END_TEST

/* An S3 bucket can be a prefix of the host name only if it is one DNS label in lower case, and the
 * host is no IP address. */
START_TEST(only_a_label_moves_into_the_host)
{
    static const char *const buckets[] = {"a.b.c", "Shop", "a_b", "-ab", "ab-"};
    ck_assert(archive_bucket_fits_host(span_str("shop-1"), span_str("s3.example:9000")));
    for (size_t i = 0; i < sizeof buckets / sizeof *buckets; i++)
        ck_assert(!archive_bucket_fits_host(span_str(buckets[i]), span_str("s3.example")));
    ck_assert(!archive_bucket_fits_host(span_str("shop"), span_str("127.0.0.1:9000")));
    ck_assert(!archive_bucket_fits_host(span_str("shop"), span_str("[::1]")));
}
END_TEST

START_TEST(wrong_settings_are_named_without_their_secrets)
{
    static const char *const rows[][2] = {
        {S3 "  credentials_provider: auto\n", "credentials_provider: expected web_identity"},
        {S3 "  credentials_provider: instance\n", "credentials_url: expected the provider's"},
        {S3 "  credentials_provider: web_identity\n", "none is built in"},
        {S3 "  credentials_url: http://sts.example\n", "credentials_url: expected https://"},
        {S3 "  credentials_url: https://me:hush@sts.example\n", "without a login"},
        {INSTANCE "  credentials_file: /a\n", "credentials_file: expected nothing"},
        {S3 "  proxy: socks5://me:hush@proxy.example\n", "proxy: expected http://"},
        {S3 "  proxy: http://me:hush\n", "proxy: expected http://"},
        {S3 "  sse: kms\n", "sse: expected AES256"},
        {S3 "  sse_kms_key_id: alias/a\n", "sse: expected aws:kms"},
        {S3 "  sse: aws:kms\n  sse_kms_key_id: a  b\n", "sse_kms_key_id: expected"},
        {S3 "  old_keys_file: /a\n", "key_file: expected a file"}};
    struct config config;
    struct buf text = {0};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        ck_assert(!configure(&config, rows[i][0], &text));
        ck_assert_msg(strstr((char *)text.ptr, rows[i][1]) != NULL, "%s", text.ptr);
        ck_assert(strstr((char *)text.ptr, "hush") == NULL);
        config_release(&config);
    }
    ck_assert(configure(&config, S3 "  proxy: http://me:hush@proxy.example:3128\n", &text));
    config_print_shown(&config, &text);
    ck_assert(memmem(text.ptr, text.len, "hush", 4) == NULL);
    config_release(&config);
    buf_release(&text);
}
END_TEST

/* A row has the settings, and the resulting region and CA file. */
START_TEST(the_usual_variables_count_only_with_a_provider)
{
    static const char *const rows[][3] = {
        {S3, "us-east-1", ""},
        {INSTANCE, "eu-west-3", "/bundle"},
        {INSTANCE "  region: us-east-1\n  ca_file: /own\n", "us-east-1", "/own"}};
    struct config config;
    struct buf error = {0};
    setenv("AWS_REGION", "eu-west-3", 1);
    setenv("AWS_DEFAULT_REGION", "other", 1);
    setenv("AWS_CA_BUNDLE", "/bundle", 1);
    setenv("SSL_CERT_FILE", "/other", 1);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        ck_assert(configure(&config, rows[i][0], &error));
        ck_assert_str_eq(config.archive.region, rows[i][1]);
        ck_assert_str_eq(config.archive.ca_file, rows[i][2]);
        config_release(&config);
    }
    buf_release(&error);
}
END_TEST

START_TEST(a_container_has_its_url_from_the_setting_or_the_variables)
{
    /* A row has the setting, FULL_URI, RELATIVE_URI, and the resulting URL; NULL means an error. */
    static const char *const rows[][4] = {
        {"", "", "", NULL},
        {"", "", "/v2/a", NULL},
        {"", "http://agent.example/v1", "", NULL},
        {"", "http://localhost:1/v1", "", "http://localhost:1/v1"},
        {"http://localhost:2/", "http://localhost:1/v1", "/v2/a", "http://localhost:2/v2/a"},
        {"http://localhost:2/own", "", "/v2/a", "http://localhost:2/own"},
        {"http://localhost", "", ".example/a", "http://localhost/.example/a"},
        {"http://localhost", "", "@example/a", NULL}};
    struct config config;
    struct access access;
    struct role role = {0};
    struct buf error = {0};
    char text[256];
    setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", rows[_i][1], 1);
    setenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", rows[_i][2], 1);
    unsetenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    (void)snprintf(text, sizeof text,
                   S3 "  credentials_provider: container\n  credentials_url: '%s'", rows[_i][0]);
    ck_assert(configure(&config, text, &error));
    access_init(&access, &config, NULL);
    ck_assert(access_read_role(&access, &role, &error) == (rows[_i][3] != NULL));
    ck_assert(rows[_i][3] == NULL || is(buf_span(&role.url), rows[_i][3]));
    role_release(&role);
    access_release(&access);
    config_release(&config);
    buf_release(&error);
}
END_TEST

/* The longest token that fits is read. A longer one, or a reply without its last byte, is
 * refused. */
START_TEST(a_token_arrives_whole_or_not_at_all)
{
    static const char *const forms[][2] = {
        {"<A><B><Credentials><AccessKeyId>id</AccessKeyId><SecretAccessKey>s/+</SecretAccessKey>"
         "<Expiration>2013-05-24T02:00:00.5+02:00</Expiration><SessionToken>\n",
         "</SessionToken></Credentials></B></A>"},
        {"{\"AccessKeyId\": \"id\", \"SecretAccessKey\": \"s\\/+\", "
         "\"Expiration\": \"2013-05-24T00:00:00Z\", \"Token\": \"",
         "\"}"}};
    struct credentials read;
    struct buf body = {0};
    uint64_t end_ms = 0;
    for (size_t len = sizeof read.token - 1; len <= sizeof read.token; len++) {
        body.len = 0;
        buf_printf(&body, "%s%0*d%s", forms[_i][0], (int)len, 7, forms[_i][1]);
        ck_assert(!reply_parse_credentials(span_of(body.ptr, body.len - 1), &read, &end_ms));
        const bool is_read = reply_parse_credentials(buf_span(&body), &read, &end_ms);
        ck_assert(is_read == (len < sizeof read.token));
        ck_assert(!is_read || (strlen(read.token) == len && strcmp(read.secret, "s/+") == 0));
    }
    ck_assert_uint_eq(end_ms, 1369353600000);
    ck_assert(!reply_parse_credentials(
        span_str("{\"AccessKeyId\": \"id\", \"SecretAccessKey\": \"s\", \"Expiration\": 5}"), &read,
        &end_ms));
    buf_release(&body);
}
END_TEST

/* With the longest prefix, the token of a listing's next page is longer than any key. */
START_TEST(a_continuation_token_may_be_long)
{
    struct reply reply = {0};
    struct buf xml = {0};
    buf_printf(&xml, "<A><NextContinuationToken>%02000d</NextContinuationToken></A>", 7);
    ck_assert(reply_parse(buf_span(&xml), &reply) && strlen(reply.token) == 2000);
    buf_release(&xml);
}
END_TEST

/* Any 16 consecutive bytes of the token count as a quote. */
START_TEST(an_error_that_quotes_the_token_loses_its_message)
{
    static const char *const rows[][2] = {
        {"<ErrorResponse><Error><Code>Bad</Code><Message>why</Message></Error></ErrorResponse>",
         "why"},
        {"{\"Code\": \"Bad\", \"Message\": \"why\"}", "why"},
        {"<Error><Code>Bad</Code><Message>not ...defghijklmnopqrstu...</Message></Error>", ""}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct reply reply = {0};
        reply_parse_error(span_str(rows[i][0]), span_str("abcdefghijklmnopqrstuvwxyz"), &reply);
        ck_assert_str_eq(reply.code, "Bad");
        ck_assert_str_eq(reply.message, rows[i][1]);
    }
}
END_TEST

/* A row has the reply's body, and the code and the message that are taken from it. */
START_TEST(a_refusal_has_its_reason_in_any_form)
{
    static const char *const rows[][3] = {
        {"this pod has no role association\n", "", "this pod has no role association"},
        {"{\"code\": \"InvalidIdInRequest\", \"message\": \"why\"}", "InvalidIdInRequest", "why"},
        {"{\"error\": \"why\"}", "", "{\"error\": \"why\"}"},
        {"\n<!DOCTYPE html><html><title>Blocked by policy</title><p>", "", "Blocked by policy"},
        {"<Error><Code>Bad</Code></Error>", "Bad", ""},
        {"<html><title>cut", "", ""},
        {"<html></html>", "", ""},
        {" \r\n", "", ""},
        {"", "", ""},
        {"the token abcdefghijklmnopqrstuvwxyz is wrong", "", ""},
        {"{\"message\": \"not defghijklmnopqrstu\"}", "", ""}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct reply reply = {0};
        reply_parse_refusal(span_str(rows[i][0]), span_str("abcdefghijklmnopqrstuvwxyz"), &reply);
        ck_assert_str_eq(reply.code, rows[i][1]);
        ck_assert_str_eq(reply.message, rows[i][2]);
    }
}
END_TEST

/* Credentials are renewed 15 minutes before they expire, or at half their life if that is later.
 * The pause after a failed renewal is at most 30 s, and 500 ms once the storage has refused
 * them. */
START_TEST(renewals_are_early_and_failed_ones_pause)
{
    const uint64_t now_ms = 1000;
    struct validity validity = validity_of_role(now_ms, 60 * MINUTE_MS);
    ck_assert(validity_is_due(&(struct validity){0}, now_ms));
    ck_assert(!validity_is_due(&validity, now_ms + (45 * MINUTE_MS) - 1));
    ck_assert(validity_is_due(&validity, now_ms + (45 * MINUTE_MS)));
    validity.failed_ms = now_ms + (45 * MINUTE_MS);
    ck_assert(!validity_is_due(&validity, validity.failed_ms + 29999));
    ck_assert(validity_is_due(&validity, validity.failed_ms + 30000));
    validity_on_refused(&validity);
    ck_assert(!validity_is_due(&validity, validity.failed_ms));
    ck_assert(validity_is_due(&validity, validity.failed_ms + 500));
    ck_assert_uint_eq(validity_of_role(now_ms, 20000).renew_ms, now_ms + 10000);
    ck_assert_uint_gt(validity_of_role(now_ms, 0).renew_ms, now_ms);
    validity = validity_of_role(now_ms, 60 * MINUTE_MS);
    validity_on_refused(&validity);
    ck_assert(validity_is_due(&validity, now_ms));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_roles");
    tcase_add_test(tcase, plain_http_stays_on_the_machine_or_its_link);
    tcase_add_test(tcase, only_a_label_moves_into_the_host);
    tcase_add_test(tcase, wrong_settings_are_named_without_their_secrets);
    tcase_add_test(tcase, the_usual_variables_count_only_with_a_provider);
    tcase_add_loop_test(tcase, a_container_has_its_url_from_the_setting_or_the_variables, 0, 8);
    tcase_add_loop_test(tcase, a_token_arrives_whole_or_not_at_all, 0, 2);
    tcase_add_test(tcase, a_continuation_token_may_be_long);
    tcase_add_test(tcase, an_error_that_quotes_the_token_loses_its_message);
    tcase_add_test(tcase, a_refusal_has_its_reason_in_any_form);
    tcase_add_test(tcase, renewals_are_early_and_failed_ones_pause);
    return run_case(tcase);
}

/* Tests the external formats of the archive, a copy of the logs in object storage, against fixed
 * examples: the names of objects and generations, S3's signatures and XML replies, credentials
 * files and URLs. It also shows that any changed byte of an object, or a wrong key, bucket or name,
 * keeps the object from opening. A generation is the archive's folder for one history of a store,
 * and a bucket is one of its logs, or in a URL S3's. Parsers of URLs and object_open return an
 * error text, or NULL on success. */
#include "archived/object/object.h"
#include "archived/storage/reply.h"
#include "archived/storage/sign.h"
#include "common/archive_url.h"
#include "common/generation.h"
#include "tests/unit/run.h"

static bool is(struct span text, const char *expected)
{
    return span_equal(text, span_str(expected));
}

/* A name's fields, in hex, are: the range of entries (after, last], the log's hash chain at both
 * ends, the object's number, its count of merges, its cut, its erased index, its size, its key's
 * id, and two halves of its hash. */
START_TEST(names_keep_their_form)
{
    static const char stored[] =
        "000000000003-000000000008-753286fa23d61d08-faff1c57252cfcf9-0000000003-0-18f5f0dc93f35c00-"
        "000000000000-000000cc-00000000-d30db9f0d02f4542-555c0e00b95cba61";
    struct object_name name;
    char text[OBJECT_NAME_SIZE + sizeof ".part"];
    ck_assert(object_name_parse(stored, &name));
    ck_assert(name.after == 3 && name.last == 8 && name.number == 3 && name.size == 0xcc);
    object_name_print(&name, text);
    ck_assert_str_eq(text, stored);
    for (size_t len = 0; len < strlen(stored); len++) {
        (void)snprintf(text, sizeof text, "%.*s", (int)len, stored);
        ck_assert(!object_name_parse(text, &name));
    }
    (void)snprintf(text, sizeof text, "%s.part", stored);
    ck_assert(!object_name_parse(text, &name));
}
END_TEST

static bool opens(const struct buf *object, const struct archive_key *key, uint32_t bucket,
                  const struct object_name *name)
{
    struct object_reader reader = {0};
    buf_append_span(&reader.bytes, buf_span(object));
    const bool is_open = object_open(&reader, key, bucket, name, true) == NULL;
    object_reader_release(&reader);
    return is_open;
}

/* Run 0 has no key, and stores plain text. Run 1 is encrypted. The entry is a log record: four
 * bytes for its CRC, a length, and the content. */
START_TEST(every_change_of_an_object_is_noticed)
{
    struct archive_key key = {0};
    struct archive_key other;
    struct object_writer writer;
    struct object_name name = {.last = 1};
    struct buf object = {0};
    uint8_t entry[] = "CRC \006secret";
    ck_assert(_i == 0 || archive_key_parse(span_str("0123456789abcdef0123456789abcdef"), &key));
    ck_assert(archive_key_parse(span_str("0123456789abcdef0123456789abcdeF"), &other));
    object_writer_begin(&writer, &key, &object);
    object_writer_add(&writer, (struct object_block){0}, entry, sizeof entry - 1);
    object_writer_end(&writer, &name);
    object_seal(&object, &key, &name, (struct object_envelope){.bucket = 2},
                &(struct object_head){0});
    ck_assert((memmem(object.ptr, object.len, "secret", 6) != NULL) == (_i == 0));
    ck_assert(opens(&object, &key, 2, &name));
    ck_assert(!opens(&object, &key, 3, &name) && !opens(&object, &other, 2, &name));
    for (size_t at = 0; at < object.len; at++) {
        object.ptr[at] ^= 1U;
        ck_assert(!opens(&object, &key, 2, &name));
        object.ptr[at] ^= 1U;
    }
    name.position++;
    ck_assert(!opens(&object, &key, 2, &name));
    buf_release(&object);
}
END_TEST

/* The example for a listing in Amazon's reference of Signature Version 4. */
START_TEST(a_signature_is_that_of_amazon)
{
    struct credentials credentials;
    struct buf headers = {0};
    ck_assert(credentials_set(&credentials, span_str("EXAMPLE"),
                              span_str("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"), span_str("")));
    sign_request(&(struct signed_request){.method = "GET",
                                          .host = span_str("examplebucket.s3.amazonaws.com"),
                                          .path = "/",
                                          .query = "max-keys=2&prefix=J",
                                          .body = span_str(""),
                                          .region = "us-east-1",
                                          .time = 1369353600},
                 &credentials, &headers);
    /* The headers end with the signature's 64 digits and a NUL. */
    ck_assert_str_eq((char *)headers.ptr + headers.len - 65,
                     "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7");
    headers.len = 0;
    sign_encode(&headers, span_str("a/b+c=~ \xc3"));
    ck_assert(is(buf_span(&headers), "a%2Fb%2Bc%3D~%20%C3"));
    buf_release(&headers);
}
END_TEST

START_TEST(credentials_are_read_as_people_save_them)
{
    static const char *const files[] = {
        "[default]\naws_access_key_id = id\naws_secret_access_key = s/+=\n",
        "\xef\xbb\xbf[default]\r\naws_access_key_id=id \r\n# old\r\naws_secret_access_key=s/+=",
        "export AWS_ACCESS_KEY_ID=\"id\"\nexport AWS_SECRET_ACCESS_KEY='s/+='\n",
        ("[a]\naws_access_key_id=no\n[default]\naws_access_key_id=id\naws_secret_access_key=s/+=\n"
         "[b]\naws_secret_access_key=no\naws_session_token=no\n")};
    struct credentials read;
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        ck_assert(credentials_parse(span_str(files[i]), span_str("default"), &read));
        ck_assert(strcmp(read.id, "id") == 0 && strcmp(read.secret, "s/+=") == 0);
        ck_assert_str_eq(read.token, "");
    }
    ck_assert(!credentials_parse(span_str(files[0]), span_str("other"), &read));
    ck_assert(!credentials_set(&read, span_str("id\r\nHost: x"), span_str("s"), span_str("")));
}
END_TEST

static void add_item(void *ctx, const struct reply_item *item)
{
    buf_printf(ctx, "%s %lu %lu%s;", item->key, item->bytes, item->modified_ms / 1000,
               item->is_cold ? " cold" : "");
}

/* An object is cold if its storage class can't be read at once. GLACIER_IR can. */
START_TEST(replies_may_have_any_order_but_no_doctype)
{
    struct buf items = {0};
    struct reply reply = {.on_item = add_item, .ctx = &items};
    ck_assert(reply_parse(
        span_str(
            "<?xml version='1.0'?><ListBucketResult><Prefix>p/</Prefix><Contents><Size>7</Size>"
            "<Owner><ID>x</ID></Owner><LastModified>2013-05-24T00:00:00.000Z</LastModified>"
            "<Key>p/a&#x26;b</Key><StorageClass>GLACIER_IR</StorageClass></Contents>"
            "<Contents><StorageClass>DEEP_ARCHIVE</StorageClass><Key>p/b</Key></Contents>"
            "<CommonPrefixes><Prefix>p/c/</Prefix>"
            "</CommonPrefixes><IsTruncated>true</IsTruncated></ListBucketResult>"),
        &reply));
    ck_assert(is(buf_span(&items), "p/a&b 7 1369353600;p/b 0 0 cold;p/c/ 0 0;"));
    ck_assert_str_eq(reply.is_truncated, "true");
    ck_assert(
        !reply_parse(span_str("<!DOCTYPE a [<!ENTITY b 'c'>]><a>&b;</a>"), &(struct reply){0}));
    ck_assert(!reply_parse(span_str("<ListBucketResult><Contents>"), &(struct reply){0}));
    buf_release(&items);
}
END_TEST

START_TEST(urls_have_only_plain_characters)
{
    static const char *const wrong[] = {"s3://",         "s3://ab",         "s3://id:key@host/b",
                                        "s3://shop//a",  "s3://shop/../a",  "s3://shop/a+b",
                                        "https://shop/", "file:///backups", "gs://shop"};
    struct archive_url url;
    struct span host;
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        ck_assert_msg(archive_url_parse(wrong[i], &url) != NULL, "%s", wrong[i]);
    ck_assert(archive_url_parse("s3://shop/a/b.c/", &url) == NULL);
    ck_assert(is(url.bucket, "shop") && is(url.prefix, "a/b.c"));
    ck_assert(archive_endpoint_parse("http://[::1]:9000/", &host) == NULL &&
              is(host, "[::1]:9000"));
    ck_assert(archive_endpoint_parse("https://me@host", &host) != NULL);
    ck_assert(archive_endpoint_parse("https://host/shop", &host) != NULL);
}
END_TEST

/* A generation's name is its UTC time, and 24 random bits. */
START_TEST(generations_sort_by_time)
{
    const uint64_t first = generation_new(1798608457, UINT32_MAX);
    uint64_t read;
    ck_assert(GENERATION_INITIAL < first && first < generation_new(1798608458, 0));
    ck_assert(strcmp(generation_name(first).text, "20261230-052737-ffffff") == 0);
    ck_assert(generation_parse("20261230-052737-ffffff", &read) && read == first);
    ck_assert(!generation_parse("20261330-052737-ffffff", &read) && !generation_parse("", &read));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_formats");
    tcase_add_test(tcase, names_keep_their_form);
    tcase_add_loop_test(tcase, every_change_of_an_object_is_noticed, 0, 2);
    tcase_add_test(tcase, a_signature_is_that_of_amazon);
    tcase_add_test(tcase, credentials_are_read_as_people_save_them);
    tcase_add_test(tcase, replies_may_have_any_order_but_no_doctype);
    tcase_add_test(tcase, urls_have_only_plain_characters);
    tcase_add_test(tcase, generations_sort_by_time);
    return run_case(tcase);
}

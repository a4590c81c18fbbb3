/* Tests the bytes of the archive's objects, which are copies of a log in object storage, and all
 * that is derived from an encryption key. An object is an envelope, a header, LZ4 blocks of log
 * entries, and an AES-GCM tag. Its name states the range of entries, their size and hash, and the
 * log's hash chain at both ends. A reader must refuse an object that contradicts its name, even if
 * the tag is valid.
 *
 * Existing archives depend on the known answers, which were computed with Python's hmac and
 * cryptography modules.
 *
 * A log record is four bytes for its CRC ("CRC " here, and zeros in an object), its length, its
 * kind, and its term and other fields. Under a key, a name has MACs of the chains
 * (archive_key_hide_chain). In loop tests with two runs, run 0 has no key and run 1 has one. */
#include "archived/object/object.h"

#include <stdio.h>

#include "tests/unit/run.h"

#define KEY_TEXT      "0123456789abcdef0123456789abcdef"
#define KEY_ID        0xc4303683U
#define BUCKET        2U
#define NOOP          "CRC \002\001\003" /* a no-op entry of term 3 */
#define FRONT         (sizeof(struct object_envelope) + sizeof(struct object_head))
#define TEXT(literal) span_of(literal, sizeof(literal) - 1)

/* An object with the entries after the 10th. */
struct sample {
    struct archive_key key;
    struct object_name name;
    struct object_reader reader;
};

static const struct object_head head = {.bucket_count = 4, .after_term = 2, .after_chain = 99};

static void assert_hex(const void *bytes, size_t len, const char *expected)
{
    char text[(2 * ARCHIVE_KEY_BYTES) + 1] = "";
    for (size_t i = 0; i < len; i++)
        (void)snprintf(text + (2 * i), 3, "%02x", ((const uint8_t *)bytes)[i]);
    ck_assert_str_eq(text, expected);
}

/* Writes an object with two no-ops, and then this record, but doesn't seal it. The name's chains
 * are those of three no-ops. */
static void pack(struct sample *sample, bool has_key, struct span record)
{
    struct object_writer writer;
    uint8_t first[] = NOOP NOOP;
    uint8_t second[32];
    uint64_t chain = head.after_chain;
    *sample = (struct sample){.name = {.after = 10, .last = 13}};
    ck_assert(!has_key || archive_key_parse(TEXT(KEY_TEXT), &sample->key));
    memcpy(second, record.ptr, record.len);
    buf_append_span(&sample->reader.bytes, TEXT("an earlier object"));
    object_writer_begin(&writer, &sample->key, &sample->reader.bytes);
    object_writer_add(&writer, (struct object_block){.begins_segment = 1, .begun_ms = 5}, first,
                      sizeof first - 1);
    object_writer_add(&writer, (struct object_block){0}, second, 0);
    object_writer_add(&writer, (struct object_block){0}, second, record.len);
    object_writer_end(&writer, &sample->name);
    sample->name.after_chain = archive_key_hide_chain(&sample->key, chain);
    for (unsigned i = 0; i < 3; i++)
        chain = wal_chain(chain, 3, first, strlen(NOOP));
    sample->name.last_chain = archive_key_hide_chain(&sample->key, chain);
}

static void seal(struct sample *sample)
{
    object_seal(&sample->reader.bytes, &sample->key, &sample->name,
                (struct object_envelope){.bucket = BUCKET, .salt = "salt"}, &head);
}

/* Opens and reads the whole object, and returns the error or "". Releases the sample. */
static const char *read_all(struct sample *sample, bool checks_hash)
{
    struct object_reader *reader = &sample->reader;
    struct wal_record record;
    const char *wrong = object_open(reader, &sample->key, BUCKET, &sample->name, checks_hash);
    while (wrong == NULL && reader->point.idx < sample->name.last)
        wrong = object_next(reader, &record);
    object_reader_release(reader);
    ck_assert_ptr_null(reader->digest);
    return wrong != NULL ? wrong : "";
}

START_TEST(what_is_derived_from_a_key_never_changes)
{
    struct archive_key key = {.next = &key};
    uint8_t secret[ARCHIVE_KEY_BYTES];
    ck_assert(archive_key_parse(TEXT(KEY_TEXT), &key));
    ck_assert(key.id == KEY_ID && key.next == NULL);
    archive_key_derive(&key, TEXT("salt"), secret);
    assert_hex(secret, sizeof secret,
               "1c10084b333fcd84b0d1b0f7069d54aebd382db301bc65a56e7330bc029c3d1f");
    ck_assert_uint_eq(archive_key_hide_chain(&key, 99), 0x709eafbd02bee03aU);
    ck_assert_uint_eq(archive_key_hide_chain(&(struct archive_key){0}, 99), 99);
}
END_TEST

/* Blanks, CRLF and a byte order mark don't change a key. */
START_TEST(a_key_outlasts_editors)
{
    struct archive_key key;
    ck_assert(archive_key_parse(TEXT("\xef\xbb\xbf\t" KEY_TEXT " \r\n"), &key) && key.id == KEY_ID);
    ck_assert(!archive_key_parse(span_of(KEY_TEXT, ARCHIVE_KEY_TEXT_MIN - 1), &key));
}
END_TEST

/* The tag depends on all other bytes. The entry is too short for LZ4 to have a choice. */
START_TEST(the_bytes_of_an_object_never_change)
{
    static const char *const hashes[] = {"d6b0c5d088029c552071f04509560cda",
                                         "3abe488feabd7ca1cf5606453c238ac9"};
    static const char *const tags[] = {"06caed4760bc83cb7a6470a95f090660",
                                       "962692f7a791b8f9f82bbc953a8a35c8"};
    struct sample sample = {.name = {.after = 10, .last = 11}};
    struct buf *bytes = &sample.reader.bytes;
    ck_assert(_i == 0 || archive_key_parse(TEXT(KEY_TEXT), &sample.key));
    for (unsigned packs = 0; packs < 2; packs++) {
        struct object_writer writer;
        uint8_t entry[] = NOOP;
        object_writer_begin(&writer, &sample.key, packs ? bytes : NULL);
        object_writer_add(&writer, (struct object_block){0}, entry, sizeof entry - 1);
        object_writer_end(&writer, &sample.name);
        assert_hex(sample.name.hash, sizeof sample.name.hash, hashes[_i]);
    }
    seal(&sample);
    assert_hex(bytes->ptr + bytes->len - OBJECT_TAG_BYTES, OBJECT_TAG_BYTES, tags[_i]);
    buf_release(bytes);
}
END_TEST

START_TEST(entries_are_read_as_they_were_written)
{
    struct sample sample;
    struct object_reader *reader = &sample.reader;
    struct wal_record record;
    pack(&sample, _i == 1, TEXT(NOOP));
    seal(&sample);
    ck_assert_ptr_null(object_open(reader, &sample.key, BUCKET, &sample.name, true));
    ck_assert_mem_eq(&reader->head, &head, sizeof head);
    for (uint64_t idx = 11; idx <= 13; idx++) {
        ck_assert_ptr_null(object_next(reader, &record));
        ck_assert(record.entry.idx == idx &&
                  span_equal(record.bytes, TEXT("\0\0\0\0\002\001\003")));
        ck_assert_uint_eq(reader->block.begins_segment, idx == 11);
    }
    object_reader_release(reader);
}
END_TEST

/* The entries have 21 bytes. A size of 1 is too small even for the object's length. */
START_TEST(the_name_must_describe_the_entries)
{
    static const char other[] = "it has other entries than its name says";
    struct sample sample;
    const struct {
        uint64_t *field;
        int change;
        bool checks_hash;
        const char *wrong;
    } rows[] = {{&sample.name.hash[1], 1, true, other},
                {&sample.name.hash[1], 1, false, ""},
                {&sample.name.after_chain, 1, false, other},
                {&sample.name.last_chain, 1, false, other},
                {&sample.name.size, 1, false, other},
                {&sample.name.size, -1, true, "it has a block of the wrong size"},
                {&sample.name.size, -20, true, "it has the wrong size"},
                {&sample.name.last, -1, false, other},
                {&sample.name.last, 1, true, "it has fewer entries than its name says"}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        pack(&sample, true, TEXT(NOOP));
        *rows[i].field += (uint64_t)rows[i].change;
        seal(&sample);
        ck_assert_str_eq(read_all(&sample, rows[i].checks_hash), rows[i].wrong);
    }
}
END_TEST

/* Each row overwrites the first block's two lengths. LZ4 expands a byte at most 256 times, so 257
 * is refused by its size, and 256 only when it is decompressed. */
START_TEST(a_valid_tag_does_not_excuse_a_wrong_block)
{
    static const char size[] = "it has a block of the wrong size";
    static const char packing[] = "it has a block that can't be decompressed";
    static const struct {
        uint32_t plain_and_packed_len[2];
        const char *wrong;
    } rows[] = {{{0, 1}, size}, {{14, 500}, size}, {{257, 1}, size}, {{256, 1}, packing}};
    struct sample sample;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        pack(&sample, false, TEXT(NOOP));
        memcpy(sample.reader.bytes.ptr + FRONT, rows[i].plain_and_packed_len, 2 * sizeof(uint32_t));
        sample.name.size = 1000;
        seal(&sample);
        ck_assert_str_eq(read_all(&sample, true), rows[i].wrong);
    }
}
END_TEST

START_TEST(votes_truncations_and_unknown_records_are_refused)
{
    const struct span records[] = {TEXT("CRC \003\003\003\001"),
                                   TEXT("CRC \015\004\002\003\001\003a chain "),
                                   TEXT("CRC \002\177\003")};
    struct sample sample;
    for (size_t i = 0; i < sizeof records / sizeof *records; i++) {
        pack(&sample, false, records[i]);
        seal(&sample);
        ck_assert_str_eq(read_all(&sample, true), "it has an entry that this version can't read");
    }
}
END_TEST

START_TEST(an_empty_object_opens_unless_it_is_truncated_or_of_a_newer_version)
{
    static const char *const wrong[] = {"", "it has the wrong size",
                                        "it is corrupt, or was written by a newer version"};
    struct sample sample = {0};
    struct object_writer writer;
    object_writer_begin(&writer, &sample.key, &sample.reader.bytes);
    object_writer_end(&writer, &sample.name);
    seal(&sample);
    if (_i == 1)
        sample.reader.bytes.len--;
    if (_i == 2)
        sample.reader.bytes.ptr[offsetof(struct object_envelope, version)]++;
    ck_assert_str_eq(read_all(&sample, true), wrong[_i]);
}
END_TEST

START_TEST(a_block_needs_more_than_its_header)
{
    struct sample sample;
    pack(&sample, false, TEXT(NOOP));
    sample.reader.bytes.len = FRONT + sizeof(struct object_block);
    seal(&sample);
    ck_assert_str_eq(read_all(&sample, true), "it has a block of the wrong size");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_object");
    tcase_add_test(tcase, what_is_derived_from_a_key_never_changes);
    tcase_add_test(tcase, a_key_outlasts_editors);
    tcase_add_loop_test(tcase, the_bytes_of_an_object_never_change, 0, 2);
    tcase_add_loop_test(tcase, entries_are_read_as_they_were_written, 0, 2);
    tcase_add_test(tcase, the_name_must_describe_the_entries);
    tcase_add_test(tcase, a_valid_tag_does_not_excuse_a_wrong_block);
    tcase_add_test(tcase, votes_truncations_and_unknown_records_are_refused);
    tcase_add_loop_test(tcase, an_empty_object_opens_unless_it_is_truncated_or_of_a_newer_version,
                        0, 3);
    tcase_add_test(tcase, a_block_needs_more_than_its_header);
    return run_case(tcase);
}

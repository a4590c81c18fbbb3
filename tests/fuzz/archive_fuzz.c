/* Fuzzes the parsers of what the archive, a copy of the logs in object storage, gets from that
 * storage and from its operator. Each input is tried as a name, a URL, a file of credentials or of
 * keys, a reply of the storage or of a provider of credentials, and as the entries and the blocks
 * of an object. None may crash. A name that parses must print as it was, and no accepted URL or
 * credential may have characters that would break out of an HTTP request. Objects get a valid
 * checksum (tag), as anybody can make one without a key. */
#include <stdlib.h>

#include "archived/object/object.h"
#include "archived/storage/credentials.h"
#include "archived/storage/reply.h"
#include "common/archive_url.h"
#include "common/assert.h"
#include "common/generation.h"

#define FRONT_BYTES (sizeof(struct object_envelope) + sizeof(struct object_head))

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len);

/* The parsers of URLs return an error text, so NULL means that they accept the input. */
static void try_text(const char *text)
{
    struct object_name object;
    struct marker_name marker;
    struct archive_url url;
    struct archive_proxy proxy;
    struct span host;
    uint64_t generation;
    char printed[OBJECT_NAME_SIZE];
    if (object_name_parse(text, &object)) {
        object_name_print(&object, printed);
        ASSERT(strcmp(printed, text) == 0);
    }
    if (marker_name_parse(text, &marker)) {
        marker_name_print(&marker, printed);
        ASSERT(strcmp(printed, text) == 0);
    }
    if (generation_parse(text, &generation))
        ASSERT(strcmp(generation_name(generation).text, text) == 0);
    if (archive_url_is_s3(text) && archive_url_parse(text, &url) == NULL)
        ASSERT(strpbrk(text, "?#@% \r\n") == NULL);
    if (archive_endpoint_parse(text, &host) == NULL)
        ASSERT(strpbrk(text, "?#@% \r\n") == NULL);
    if (archive_provider_url_parse(text, &host) == NULL)
        ASSERT(strpbrk(text, "#@\\ \r\n") == NULL);
    if (archive_proxy_parse(text, &proxy) == NULL)
        ASSERT(strpbrk(proxy.address, "?#@% \r\n") == NULL);
}

/* Credentials, tokens and role names go into HTTP headers or into a path. */
static void try_credentials(struct span input)
{
    struct credentials credentials;
    struct buf token = {0};
    uint64_t end_ms;
    if (credentials_parse(input, span_str("default"), &credentials) ||
        reply_parse_credentials(input, &credentials, &end_ms))
        ASSERT(strpbrk(credentials.id, "\r\n") == NULL &&
               strpbrk(credentials.token, "\r\n") == NULL);
    struct buf why = {0};
    if (credentials_parse_token(input, &token, &why))
        ASSERT(memchr(token.ptr, '\n', token.len) == NULL &&
               memchr(token.ptr, '\0', token.len) == NULL);
    const struct span name = reply_role_name(input);
    ASSERT(memchr(name.ptr, '/', name.len) == NULL && memchr(name.ptr, '\0', name.len) == NULL);
    buf_release(&token);
    buf_release(&why);
}

/* archive_key_parse_list links each key to the next, so the last must be found from the first. */
static void try_keys(struct span input)
{
    struct buf keys = {0};
    struct buf why = {0};
    if (archive_key_parse_list(input, &keys, &why) && keys.len > 0) {
        const struct archive_key *all = BUF_ITEMS(struct archive_key, &keys);
        ASSERT(archive_key_find(all, all[BUF_COUNT(struct archive_key, &keys) - 1].id) != NULL);
    }
    buf_release(&keys);
    buf_release(&why);
}

static void on_item(void *, const struct reply_item *item)
{
    ASSERT(strlen(item->key) < sizeof item->key);
}

/* Seals the input as the body of an unencrypted object, and reads entries until the reader reports
 * an error. The object's name claims so many entries that one must come. */
static void try_blocks(struct span blocks)
{
    const struct archive_key none = {0};
    const struct object_name name = {.last = UINT32_MAX, .size = 1U << 20};
    struct object_reader reader = {0};
    struct wal_record record;
    buf_append_zeros(&reader.bytes, FRONT_BYTES);
    buf_append_span(&reader.bytes, blocks);
    object_seal(&reader.bytes, &none, &name, (struct object_envelope){0}, &(struct object_head){0});
    const char *wrong = object_open(&reader, &none, 0, &name, true);
    while (wrong == NULL)
        wrong = object_next(&reader, &record);
    object_reader_release(&reader);
}

/* Wraps the input in an LZ4 block as one run of literals, so that the parser of entries gets
 * exactly these bytes. LZ4 puts a run's length into the high 4 bits of the first byte, and from 15
 * on adds bytes until one is below 255. */
static void try_entries(struct span entries)
{
    struct buf blocks = {0};
    buf_append_zeros(&blocks, sizeof(struct object_block));
    BUF_PUSH(uint8_t, &blocks, (uint8_t)(min_u64(entries.len, 15) << 4U));
    for (size_t done = 15; done <= entries.len; done += 255)
        BUF_PUSH(uint8_t, &blocks, (uint8_t)min_u64(entries.len - done, 255));
    buf_append_span(&blocks, entries);
    const struct object_block block = {.plain_len = (uint32_t)entries.len,
                                       .packed_len = (uint32_t)(blocks.len - sizeof block)};
    memcpy(blocks.ptr, &block, sizeof block);
    try_blocks(buf_span(&blocks));
    buf_release(&blocks);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    const struct span input = span_of(len > 0 ? bytes : (const uint8_t *)"", len);
    char *text = strndup((const char *)input.ptr, len);
    ASSERT(text != NULL);
    try_text(text);
    free(text);
    try_credentials(input);
    try_keys(input);
    reply_parse_refusal(input, span_of(input.ptr, min_u64(len, 64)), &(struct reply){0});
    (void)reply_parse(input, &(struct reply){.on_item = on_item});
    try_blocks(input);
    try_entries(input);
    return 0;
}

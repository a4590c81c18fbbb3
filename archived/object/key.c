/* Derives all secrets from a key's text by HKDF (RFC 5869) with SHA-256. One block of output is
 * enough for each purpose.
 *
 * The key's text is extracted into one secret. That is expanded into the key's id, a secret for
 * each object, and the MACs in object names. An id is odd, because 0 means no encryption. */
#include "archived/object/key.h"

#include <openssl/hmac.h>

#include "common/assert.h"

static void mac(struct span secret, struct span text, uint8_t ret_mac[static ARCHIVE_KEY_BYTES])
{
    ASSERT(HMAC(EVP_sha256(), secret.ptr, (int)secret.len, text.ptr, text.len, ret_mac, NULL));
}

static void expand(const struct archive_key *key, const char *purpose, struct span context,
                   uint8_t ret_bytes[static ARCHIVE_KEY_BYTES])
{
    struct buf info = {0};
    buf_append(&info, purpose, strlen(purpose) + 1);
    buf_append_span(&info, context);
    buf_append(&info, "\x01", 1);
    mac(span_of(key->secret, ARCHIVE_KEY_BYTES), buf_span(&info), ret_bytes);
    buf_release(&info);
}

/* Stored archives depend on which bytes are dropped here, also those whose key file was in UTF-16.
 * strchr matches NUL too. */
bool archive_key_parse(struct span text, struct archive_key *ret_key)
{
    static const char *const marks[] = {"\xef\xbb\xbf", "\xff\xfe", "\xfe\xff"};
    struct buf kept = {0};
    uint8_t id[ARCHIVE_KEY_BYTES];
    size_t at = 0;
    for (unsigned i = 0; i < sizeof marks / sizeof *marks; i++) {
        if (text.len >= strlen(marks[i]) && memcmp(text.ptr, marks[i], strlen(marks[i])) == 0)
            at = strlen(marks[i]);
    }
    buf_reserve(&kept, text.len + 1);
    for (; at < text.len; at++) {
        if (strchr(" \t\r\n", text.ptr[at]) == NULL)
            buf_append(&kept, text.ptr + at, 1);
    }
    const bool is_long = kept.len >= ARCHIVE_KEY_TEXT_MIN;
    if (is_long) {
        *ret_key = (struct archive_key){0};
        mac(span_str("sierradb archive 1"), buf_span(&kept), ret_key->secret);
        expand(ret_key, "id", span_str(""), id);
        ret_key->id = load_u32(id) | 1U;
    }
    explicit_bzero(kept.ptr, kept.len);
    buf_release(&kept);
    return is_long;
}

const struct archive_key *archive_key_find(const struct archive_key *first, uint64_t id)
{
    const struct archive_key *key = first;
    while (key != NULL && key->id != id)
        key = key->next;
    return key;
}

void archive_key_derive(const struct archive_key *key, struct span salt,
                        uint8_t ret_secret[static ARCHIVE_KEY_BYTES])
{
    expand(key, "object", salt, ret_secret);
}

uint64_t archive_key_hide_chain(const struct archive_key *key, uint64_t chain)
{
    uint8_t hidden[ARCHIVE_KEY_BYTES];
    if (key->id == 0)
        return chain;
    expand(key, "chain", span_of(&chain, sizeof chain), hidden);
    return load_u64(hidden);
}

void archive_key_hide_hash(const struct archive_key *key, struct span digest,
                           uint64_t ret_hash[static 2])
{
    uint8_t hidden[ARCHIVE_KEY_BYTES];
    if (key->id != 0)
        expand(key, "hash", digest, hidden);
    memcpy(ret_hash, key->id != 0 ? hidden : digest.ptr, 2 * sizeof *ret_hash);
}

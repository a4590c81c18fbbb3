/* UUIDs: their text form, version 5 by SHA-1, event ids that carry a partition hash. */
#define OPENSSL_SUPPRESS_DEPRECATED /* see uuid_partition_key */
#include "common/uuid.h"

#include <openssl/sha.h>
#include <strings.h>
#include <xxhash.h>

#include "common/assert.h"
#include "common/limits.h"
#include "common/name_hash.h"

#define UUID_BARE_LEN 32u
#define URN_PREFIX    "urn:uuid:"

/* The compiler works on all 16 at once. */
#define BYTES_16 int8_t __attribute__((vector_size(16)))

/* Value + 1 of each hex digit, 0 for any other character. */
static const uint8_t hex_values[256] = {
    ['0'] = 1,  ['1'] = 2,  ['2'] = 3,  ['3'] = 4,  ['4'] = 5,  ['5'] = 6,  ['6'] = 7,  ['7'] = 8,
    ['8'] = 9,  ['9'] = 10, ['a'] = 11, ['b'] = 12, ['c'] = 13, ['d'] = 14, ['e'] = 15, ['f'] = 16,
    ['A'] = 11, ['B'] = 12, ['C'] = 13, ['D'] = 14, ['E'] = 15, ['F'] = 16,
};

/* Where byte i's two digits stand in the form with dashes (8-4-4-4-12). */
static const uint8_t dashed_place[16] = {0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34};
static const uint8_t dash_place[4] = {8, 13, 18, 23};

static struct span trim(struct span text);
static struct span unwrap(struct span text);
static void set_hash(struct uuid *uuid, uint16_t hash);
static void set_version(struct uuid *uuid, unsigned version);

/* A comparison sets all bits of each byte for which it holds. */
static inline BYTES_16 hex_digits(BYTES_16 values)
{
    return values + '0' + ((values > 9) & ('a' - '9' - 1));
}

void uuid_format(const struct uuid *uuid, char text[static UUID_TEXT_LEN])
{
    BYTES_16 bytes;
    memcpy(&bytes, uuid->bytes, sizeof bytes);
    const BYTES_16 high = hex_digits((bytes >> 4) & 15), low = hex_digits(bytes & 15);
    const BYTES_16 halves[2] = {
        __builtin_shufflevector(high, low, 0, 16, 1, 17, 2, 18, 3, 19, 4, 20, 5, 21, 6, 22, 7, 23),
        __builtin_shufflevector(high, low, 8, 24, 9, 25, 10, 26, 11, 27, 12, 28, 13, 29, 14, 30, 15,
                                31)};
    const char *digits = (const char *)halves;
    memcpy(text, digits, 8);
    memcpy(text + 9, digits + 8, 4);
    memcpy(text + 14, digits + 12, 4);
    memcpy(text + 19, digits + 16, 4);
    memcpy(text + 24, digits + 20, 12);
    for (unsigned i = 0; i < 4; i++)
        text[dash_place[i]] = '-';
}

bool uuid_parse(struct span text, struct uuid *ret_uuid)
{
    text = unwrap(trim(text));
    bool dashed = text.len == UUID_TEXT_LEN;
    if (!dashed && text.len != UUID_BARE_LEN)
        return false;
    if (dashed)
        for (unsigned i = 0; i < 4; i++)
            if (text.ptr[dash_place[i]] != '-')
                return false;

    struct uuid uuid;
    for (unsigned i = 0; i < 16; i++) {
        const uint8_t *pair = text.ptr + (dashed ? dashed_place[i] : 2 * i);
        unsigned high = hex_values[pair[0]];
        unsigned low = hex_values[pair[1]];
        if (high == 0 || low == 0)
            return false;
        uuid.bytes[i] = (uint8_t)((high - 1) << 4 | (low - 1));
    }
    *ret_uuid = uuid;
    return true;
}

/* The plain SHA1_ calls are deprecated in OpenSSL 3 in favour of EVP, which looks its algorithm up
 * by name at each call (or wants a handle kept somewhere) and costs several times the hash itself;
 * this runs once for each append. SHA-1 is what UUIDv5 is made of; nothing here rests on its
 * strength. */
static struct uuid key_compute(struct span stream_id)
{
    static const uint8_t namespace[16] = {0x21, 0x9b, 0xd6, 0x37, 0xe2, 0x79, 0x53, 0xe9,
                                          0x9e, 0x2b, 0xea, 0xbe, 0x5d, 0x91, 0x20, 0xcc};
    uint8_t digest[SHA_DIGEST_LENGTH];
    SHA_CTX sha;
    SHA1_Init(&sha);
    SHA1_Update(&sha, namespace, sizeof namespace);
    if (stream_id.len > 0)
        SHA1_Update(&sha, stream_id.ptr, stream_id.len);
    SHA1_Final(digest, &sha);

    struct uuid uuid;
    memcpy(uuid.bytes, digest, sizeof uuid.bytes);
    set_version(&uuid, 5);
    return uuid;
}

/* Keys that this thread has computed, by the hash of the name. Stored events don't have their key,
 * so those of one stream ask for it again and again. */
#define KEYS_KEPT 256u
#define KEPT_NAME_LEN_MAX 64u
static _Thread_local struct {
    uint8_t len; /* 0: there is none */
    uint8_t name[KEPT_NAME_LEN_MAX];
    struct uuid key;
} keys_kept[KEYS_KEPT];

struct uuid uuid_partition_key(struct span stream_id)
{
    size_t len = stream_id.len;
    if (len == 0 || len > KEPT_NAME_LEN_MAX)
        return key_compute(stream_id);
    size_t at = name_hash(0, stream_id) % KEYS_KEPT;
    if (keys_kept[at].len != len || memcmp(keys_kept[at].name, stream_id.ptr, len) != 0) {
        keys_kept[at].key = key_compute(stream_id);
        keys_kept[at].len = (uint8_t)len;
        memcpy(keys_kept[at].name, stream_id.ptr, len);
    }
    return keys_kept[at].key;
}

struct uuid uuid_event_id(uint64_t time_ms, uint16_t hash, const uint8_t random[static 16])
{
    struct uuid uuid;
    memcpy(uuid.bytes, random, sizeof uuid.bytes);
    for (unsigned i = 0; i < 6; i++)
        uuid.bytes[i] = (uint8_t)(time_ms >> (40 - 8 * i));
    set_hash(&uuid, hash);
    set_version(&uuid, 7);
    return uuid;
}

struct uuid uuid_of_token(const struct uuid *partition_key, struct span stream,
                          struct span producer, struct span token, uint32_t index)
{
    const struct span texts[] = {stream, producer, token};
    uint8_t number[4], digest[SHA_DIGEST_LENGTH];
    SHA_CTX sha;
    SHA1_Init(&sha);
    SHA1_Update(&sha, partition_key->bytes, sizeof partition_key->bytes);
    for (unsigned i = 0; i < 3; i++) {
        uint8_t len = (uint8_t)texts[i].len;
        ASSERT(len == texts[i].len);
        SHA1_Update(&sha, &len, 1);
        if (len > 0)
            SHA1_Update(&sha, texts[i].ptr, len);
    }
    store_u32(number, index);
    SHA1_Update(&sha, number, sizeof number);
    SHA1_Final(digest, &sha);

    struct uuid uuid;
    memcpy(uuid.bytes, digest, sizeof uuid.bytes);
    set_hash(&uuid, uuid_hash(partition_key));
    set_version(&uuid, 8);
    return uuid;
}

struct uuid uuid_random(const uint8_t random[static 16])
{
    struct uuid uuid;
    memcpy(uuid.bytes, random, sizeof uuid.bytes);
    set_version(&uuid, 4);
    return uuid;
}

struct uuid uuid_of_cluster(struct span name)
{
    struct uuid uuid;
    XXH128_canonical_t canonical;
    XXH128_canonicalFromHash(&canonical, XXH3_128bits(name.ptr, name.len));
    memcpy(uuid.bytes, canonical.digest, sizeof uuid.bytes);
    set_version(&uuid, 8);
    return uuid;
}

static struct span trim(struct span text)
{
    while (text.len > 0 && (text.ptr[0] == ' ' || text.ptr[0] == '\t')) {
        text.ptr++;
        text.len--;
    }
    while (text.len > 0 && (text.ptr[text.len - 1] == ' ' || text.ptr[text.len - 1] == '\t'))
        text.len--;
    return text;
}

/* Takes {…} or urn:uuid: off. */
static struct span unwrap(struct span text)
{
    const size_t prefix = sizeof URN_PREFIX - 1;
    if (text.len >= 2 && text.ptr[0] == '{' && text.ptr[text.len - 1] == '}')
        return span_of(text.ptr + 1, text.len - 2);
    if (text.len > prefix && strncasecmp((const char *)text.ptr, URN_PREFIX, prefix) == 0)
        return span_of(text.ptr + prefix, text.len - prefix);
    return text;
}

static void set_hash(struct uuid *uuid, uint16_t hash)
{
    uuid->bytes[8] = (uint8_t)(hash >> 10);
    uuid->bytes[9] = (uint8_t)(hash >> 2);
    uuid->bytes[10] = (uint8_t)((hash & 3) << 6 | (uuid->bytes[10] & 0x3f));
}

/* The version's nibble, and the variant of RFC 9562 (binary 10). */
static void set_version(struct uuid *uuid, unsigned version)
{
    uuid->bytes[6] = (uint8_t)(version << 4 | (uuid->bytes[6] & 0x0f));
    uuid->bytes[8] = (uint8_t)(0x80 | (uuid->bytes[8] & 0x3f));
}

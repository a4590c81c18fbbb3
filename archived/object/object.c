/* Seals and opens objects (object.h). The cipher's secret is derived from the archive's key and the
 * envelope's salt.
 *
 * The name holds a hash of the uncompressed entries, whose CRCs are zeroed first. A reader checks
 * the tag before it unpacks anything, and at the last entry compares the size, the chains and, if
 * asked, the hash with those in the name. */
#include "archived/object/object.h"

#include <lz4.h>
#include <openssl/evp.h>
#include <openssl/sha.h>

#include "common/varint.h"

#define FRONT_BYTES (sizeof(struct object_envelope) + sizeof(struct object_head))
/* LZ4 never packs more than this into one byte. */
#define LZ4_RATIO_MAX 256U

static bool run_cipher(struct buf *object, const struct archive_key *key,
                       const struct object_name *name, bool seals);
static const char *open_block(struct object_reader *reader);
static const char *check_end(struct object_reader *reader);

static EVP_MD_CTX *begin_digest(void)
{
    EVP_MD_CTX *digest = EVP_MD_CTX_new();
    ASSERT(digest != NULL && EVP_DigestInit_ex(digest, EVP_sha256(), NULL) == 1);
    return digest;
}

static void end_digest(EVP_MD_CTX **digest, const struct archive_key *key,
                       uint64_t ret_hash[static 2])
{
    uint8_t bytes[SHA256_DIGEST_LENGTH];
    ASSERT(EVP_DigestFinal_ex(*digest, bytes, NULL) == 1);
    EVP_MD_CTX_free(*digest);
    *digest = NULL;
    archive_key_hide_hash(key, span_of(bytes, sizeof bytes), ret_hash);
}

/* --- Writing --- */

void object_writer_begin(struct object_writer *writer, const struct archive_key *key,
                         struct buf *out)
{
    *writer = (struct object_writer){.key = key, .out = out, .digest = begin_digest()};
    if (out == NULL)
        return;
    out->len = 0;
    buf_append_zeros(out, FRONT_BYTES);
}

void object_writer_add(struct object_writer *writer, struct object_block block, uint8_t *entries,
                       size_t len)
{
    /* A record is a CRC, the length of its rest as a varint, and that rest. The CRC is salted with
     * the record's place in its file, which differs between replicas. */
    for (size_t at = 0; at < len;) {
        struct varint_reader fields = {.at = entries + at + RECORD_CRC_BYTES, .end = entries + len};
        const uint64_t rest = varint_take(&fields);
        memset(entries + at, 0, RECORD_CRC_BYTES);
        at = (size_t)(fields.at - entries) + rest;
    }
    writer->size += len;
    ASSERT(EVP_DigestUpdate(writer->digest, entries, len) == 1);
    if (writer->out == NULL || len == 0)
        return;
    const int bound = LZ4_compressBound((int)len);
    uint8_t *to = buf_reserve(writer->out, sizeof block + (size_t)bound);
    block.plain_len = (uint32_t)len;
    block.packed_len = (uint32_t)LZ4_compress_default((const char *)entries,
                                                      (char *)to + sizeof block, (int)len, bound);
    ASSERT(block.packed_len > 0);
    memcpy(to, &block, sizeof block);
    writer->out->len += sizeof block + block.packed_len;
}

void object_writer_end(struct object_writer *writer, struct object_name *name)
{
    name->size = writer->size;
    end_digest(&writer->digest, writer->key, name->hash);
}

void object_seal(struct buf *object, const struct archive_key *key, const struct object_name *name,
                 struct object_envelope envelope, const struct object_head *head)
{
    envelope.magic = OBJECT_MAGIC;
    envelope.version = OBJECT_VERSION;
    memcpy(object->ptr, &envelope, sizeof envelope);
    memcpy(object->ptr + sizeof envelope, head, sizeof *head);
    buf_append_zeros(object, OBJECT_TAG_BYTES);
    ASSERT(run_cipher(object, key, name, true));
}

static bool run_cipher(struct buf *object, const struct archive_key *key,
                       const struct object_name *name, bool seals)
{
    char text[OBJECT_NAME_SIZE];
    object_name_print(name, text);
    return object_run_cipher(object, key, text, seals);
}

/* The secret is used once, so the nonce can be zero. */
bool object_run_cipher(struct buf *object, const struct archive_key *key, const char *name,
                       bool seals)
{
    static const uint8_t nonce[12];
    const int front = sizeof(struct object_envelope);
    uint8_t *body = object->ptr + front;
    uint8_t *tag = object->ptr + object->len - OBJECT_TAG_BYTES;
    uint8_t secret[ARCHIVE_KEY_BYTES];
    int len;
    archive_key_derive(key, span_of(body - OBJECT_SALT_BYTES, OBJECT_SALT_BYTES), secret);
    EVP_CIPHER_CTX *gcm = EVP_CIPHER_CTX_new();
    ASSERT(gcm != NULL);
    const bool is_good =
        EVP_CipherInit_ex(gcm, EVP_aes_256_gcm(), NULL, secret, nonce, seals) == 1 &&
        EVP_CipherUpdate(gcm, NULL, &len, (const uint8_t *)name, (int)strlen(name)) == 1 &&
        EVP_CipherUpdate(gcm, NULL, &len, object->ptr, front) == 1 &&
        EVP_CipherUpdate(gcm, key->id != 0 ? body : NULL, &len, body, (int)(tag - body)) == 1 &&
        (seals || EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_SET_TAG, OBJECT_TAG_BYTES, tag) == 1) &&
        EVP_CipherFinal_ex(gcm, tag, &len) == 1 &&
        (!seals || EVP_CIPHER_CTX_ctrl(gcm, EVP_CTRL_GCM_GET_TAG, OBJECT_TAG_BYTES, tag) == 1);
    EVP_CIPHER_CTX_free(gcm);
    explicit_bzero(secret, sizeof secret);
    return is_good;
}

/* --- Reading --- */

/* The worst case is a block for each entry, with entries of only 7 bytes. */
uint64_t object_bytes_max(const struct object_name *name)
{
    return min_u64(FRONT_BYTES + OBJECT_TAG_BYTES + (8 * name->size), INT32_MAX);
}

const char *object_open(struct object_reader *reader, const struct archive_key *key,
                        uint32_t bucket, const struct object_name *name, bool checks_hash)
{
    struct object_envelope envelope;
    const struct buf *bytes = &reader->bytes;
    EVP_MD_CTX_free(reader->digest);
    *reader = (struct object_reader){
        .bytes = reader->bytes, .plain = reader->plain, .name = *name, .key = key};
    if (bytes->len < FRONT_BYTES + OBJECT_TAG_BYTES || bytes->len > object_bytes_max(name))
        return "it has the wrong size";
    memcpy(&envelope, bytes->ptr, sizeof envelope);
    if (envelope.magic == OBJECT_MAGIC && envelope.version > OBJECT_VERSION)
        return "it is corrupt, or was written by a newer version";
    if (!run_cipher(&reader->bytes, key, name, false))
        return "it is corrupt, or has another object's name";
    if (envelope.bucket != bucket)
        return "it belongs to another bucket";
    memcpy(&reader->head, bytes->ptr + sizeof envelope, sizeof reader->head);
    reader->point =
        (struct wal_point){name->after, reader->head.after_term, reader->head.after_chain};
    reader->blocks = span_of(bytes->ptr + FRONT_BYTES, bytes->len - FRONT_BYTES - OBJECT_TAG_BYTES);
    reader->digest = checks_hash ? begin_digest() : NULL;
    return NULL;
}

const char *object_next(struct object_reader *reader, struct wal_record *ret_record)
{
    reader->block.begins_segment = 0;
    const char *wrong = reader->entries.len == 0 ? open_block(reader) : NULL;
    if (wrong != NULL)
        return wrong;
    if (wal_record_read(reader->entries, &reader->point, ret_record) != NULL ||
        ret_record->kind == RECORD_VOTE || ret_record->kind == RECORD_CUT)
        return "it has an entry that this version can't read";
    const size_t len = ret_record->bytes.len;
    reader->entries = span_of(reader->entries.ptr + len, reader->entries.len - len);
    return reader->point.idx == reader->name.last ? check_end(reader) : NULL;
}

static const char *open_block(struct object_reader *reader)
{
    struct object_block *block = &reader->block;
    const struct span rest = reader->blocks;
    if (rest.len < sizeof *block)
        return "it has fewer entries than its name says";
    memcpy(block, rest.ptr, sizeof *block);
    const size_t end = sizeof *block + block->packed_len;
    reader->size += block->plain_len;
    if (end > rest.len || reader->size > reader->name.size || block->plain_len == 0 ||
        block->plain_len > min_u64((uint64_t)block->packed_len * LZ4_RATIO_MAX, INT32_MAX))
        return "it has a block of the wrong size";
    reader->plain.len = 0;
    uint8_t *plain = buf_extend(&reader->plain, block->plain_len);
    if (LZ4_decompress_safe((const char *)rest.ptr + sizeof *block, (char *)plain,
                            (int)block->packed_len, (int)block->plain_len) != (int)block->plain_len)
        return "it has a block that can't be decompressed";
    reader->blocks = span_of(rest.ptr + end, rest.len - end);
    reader->entries = buf_span(&reader->plain);
    ASSERT(reader->digest == NULL || EVP_DigestUpdate(reader->digest, plain, block->plain_len));
    return NULL;
}

static const char *check_end(struct object_reader *reader)
{
    const struct object_name *name = &reader->name;
    uint64_t hash[2] = {name->hash[0], name->hash[1]};
    if (reader->digest != NULL)
        end_digest(&reader->digest, reader->key, hash);
    const bool fits =
        reader->entries.len == 0 && reader->blocks.len == 0 && reader->size == name->size &&
        memcmp(hash, name->hash, sizeof hash) == 0 &&
        archive_key_hide_chain(reader->key, reader->head.after_chain) == name->after_chain &&
        archive_key_hide_chain(reader->key, reader->point.chain) == name->last_chain;
    return fits ? NULL : "it has other entries than its name says";
}

void object_reader_release(struct object_reader *reader)
{
    EVP_MD_CTX_free(reader->digest);
    buf_release(&reader->bytes);
    buf_release(&reader->plain);
    *reader = (struct object_reader){0};
}

/* The bytes of an object: little-endian, fixed layouts. Pure.
 *
 *   object_envelope | object_head | (object_block, LZ4)... | tag
 *
 * A block has whole entries, as records of the log (bucketd/core/log/format.h) whose CRCs are zero:
 * those depend on a record's place, and all replicas must come to the same bytes. The tag is that
 * of AES-256-GCM over the name and all bytes. With a key, head and blocks are encrypted. Without
 * one, the tag is a checksum that also notices an object under another's name. */
#pragma once

#include <openssl/types.h>

#include "archived/core/name.h"
#include "archived/object/key.h"
#include "bucketd/core/log/decode.h"

#define OBJECT_MAGIC      0x4843524142445253ULL /* "SRDBARCH" */
#define OBJECT_VERSION    1U
#define OBJECT_SALT_BYTES 32U
#define OBJECT_TAG_BYTES  16U

struct object_envelope {
    uint64_t magic;
    uint32_t version;
    uint32_t bucket;
    uint8_t salt[OBJECT_SALT_BYTES];
};
_Static_assert(sizeof(struct object_envelope) == 48, "fixed layout");

struct object_head {
    struct uuid cluster_id;
    uint32_t bucket_count, partition_count;
    uint64_t data_format;   /* common/data_format.h */
    uint64_t segment_bytes; /* as its writer was configured */
    uint64_t written_ms;
    uint64_t after_term, after_chain; /* of the entry before its first */
};
_Static_assert(sizeof(struct object_head) == 64, "fixed layout");

struct object_block {
    uint32_t plain_len, packed_len;
    /* 1: its writer began a segment here, at that time. Retention by age goes by segments. */
    uint64_t begins_segment, begun_ms;
};
_Static_assert(sizeof(struct object_block) == 24, "fixed layout");

/* Hashes entries, and packs them if it has `out`. */
struct object_writer {
    const struct archive_key *key;
    struct buf *out;
    EVP_MD_CTX *digest;
    uint64_t size;
};

/* out: NULL, or where the object is made. object_writer_end must follow. */
void object_writer_begin(struct object_writer *writer, const struct archive_key *key,
                         struct buf *out);
/* Zeroes the CRCs in `entries`. block: but for its lengths. */
void object_writer_add(struct object_writer *writer, struct object_block block, uint8_t *entries,
                       size_t len);
/* Sets the name's size and hash. */
void object_writer_end(struct object_writer *writer, struct object_name *name);
/* Completes what a writer has made, once its name is known. The envelope needs bucket and salt. */
void object_seal(struct buf *object, const struct archive_key *key, const struct object_name *name,
                 struct object_envelope envelope, const struct object_head *head);
/* Encrypts all between the envelope and the tag in place, and writes the tag. Unless it `seals`, it
 * does the reverse, and returns false if the tag is wrong. */
bool object_run_cipher(struct buf *object, const struct archive_key *key, const char *name,
                       bool seals);

/* Zeroed is valid to release, and to open again. */
struct object_reader {
    struct buf bytes; /* the caller puts the object here */
    struct object_name name;
    const struct archive_key *key;
    struct object_head head;
    struct wal_point point;    /* the last entry that was read */
    struct object_block block; /* of that entry; begins_segment only for the block's first */
    struct span blocks, entries;
    struct buf plain;
    EVP_MD_CTX *digest; /* NULL: the hash isn't checked */
    uint64_t size;
};

/* More bytes than this can't be the object of that name. */
uint64_t object_bytes_max(const struct object_name *name);
/* Here and below, returns what is wrong with the object, or NULL. The tag proves the bytes; the
 * hash only checks their writer. */
const char *object_open(struct object_reader *reader, const struct archive_key *key,
                        uint32_t bucket, const struct object_name *name, bool checks_hash);
/* While reader->point.idx is below the name's `last`. The record is valid until the next call. */
const char *object_next(struct object_reader *reader, struct wal_record *ret_record);
void object_reader_release(struct object_reader *reader);

/* Writes and reads an archived object, which has a range of one bucket's log entries. All layouts
 * are fixed and little-endian. Pure.
 *
 *   object_envelope | object_head | (object_block, LZ4)... | tag
 *
 * A block has whole entries, as records of the log (bucketd/core/log/format.h) whose CRCs are zero:
 * those depend on a record's place in its file, and all replicas must produce the same bytes. The
 * tag is that of AES-256-GCM over the name and all bytes. With a key, the header and the blocks are
 * encrypted. Without one, the tag is a checksum that also notices an object under another's
 * name. */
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
    uint64_t segment_bytes; /* the uploading node's segment.size_bytes */
    uint64_t written_ms;
    /* the term and the hash chain of the entry before the object's first */
    uint64_t after_term, after_chain;
};
_Static_assert(sizeof(struct object_head) == 64, "fixed layout");

struct object_block {
    uint32_t plain_len, packed_len;
    /* begins_segment is 1 if the block starts a segment of the uploader's log, which was begun at
     * begun_ms. A restore keeps these boundaries, because retention by age works on segments. */
    uint64_t begins_segment, begun_ms;
};
_Static_assert(sizeof(struct object_block) == 24, "fixed layout");

/* Hashes entries, and compresses them into `out` unless that is NULL. */
struct object_writer {
    const struct archive_key *key;
    struct buf *out;
    EVP_MD_CTX *digest;
    uint64_t size;
};

/* Begins an object in `out`, which is emptied, or is NULL if only the size and the hash are needed.
 * object_writer_end must follow. */
void object_writer_begin(struct object_writer *writer, const struct archive_key *key,
                         struct buf *out);
/* Adds the entries as one block, and zeroes their CRCs in place. The lengths in `block` are
 * ignored. */
void object_writer_add(struct object_writer *writer, struct object_block block, uint8_t *entries,
                       size_t len);
/* Sets the name's size and hash. */
void object_writer_end(struct object_writer *writer, struct object_name *name);
/* Completes a writer's output once its name is known: adds the envelope, the header and the tag,
 * and encrypts if there is a key. The caller sets the envelope's bucket, and a new random salt. */
void object_seal(struct buf *object, const struct archive_key *key, const struct object_name *name,
                 struct object_envelope envelope, const struct object_head *head);
/* If `seals`, writes the tag. Otherwise checks it, and returns false if it is wrong. With a key,
 * also encrypts or decrypts the bytes between the envelope and the tag, in place. */
bool object_run_cipher(struct buf *object, const struct archive_key *key, const char *name,
                       bool seals);

/* A reader starts zeroed. It may be released unopened, or be reused for another object. */
struct object_reader {
    struct buf bytes; /* the caller puts the object here */
    struct object_name name;
    const struct archive_key *key;
    struct object_head head;
    struct wal_point point; /* the last entry that was read */
    /* The last entry's block. begins_segment is set only at the block's first entry. */
    struct object_block block;
    struct span blocks, entries; /* the unread parts of `bytes` and of `plain` */
    struct buf plain;            /* the current block, decompressed */
    EVP_MD_CTX *digest;          /* NULL: the hash isn't checked */
    uint64_t size;
};

/* Returns an upper bound for the stored size of the object with this name. */
uint64_t object_bytes_max(const struct object_name *name);
/* Authenticates and decrypts reader->bytes. Returns what is wrong with the object, or NULL. The tag
 * detects any corruption. With `checks_hash`, object_next also compares the entries with the name's
 * hash, which only detects a faulty writer. */
const char *object_open(struct object_reader *reader, const struct archive_key *key,
                        uint32_t bucket, const struct object_name *name, bool checks_hash);
/* Reads the next entry, and returns what is wrong with the object, or NULL. Call it only while
 * reader->point.idx is below the name's `last`. The record is valid until the next call. */
const char *object_next(struct object_reader *reader, struct wal_record *ret_record);
void object_reader_release(struct object_reader *reader);

/* The object that records a cluster's members (docs/internals/archive-format.md). Pure.
 *
 *   object_envelope | one archive_members record | tag
 *
 * The envelope, the tag and the encryption are those of object.h. The record is declared in
 * proto/messages_archive.def. A reader skips fields that it doesn't know, so a later version can
 * add optional ones at the end. */
#pragma once

#include "archived/object/key.h"
#include "common/roster.h"
#include "proto/messages.h"

/* A list of NODE_COUNT_MAX nodes needs a quarter of this. */
#define MEMBERS_BYTES_MAX (1U << 20)

/* What the records of one generation say together. Zeroed is "no record". */
struct members {
    struct rec_archive_members facts; /* of the last record; its `nodes` are empty */
    struct roster roster;             /* of all records */
};

/* Merges one archive_members record. False, and nothing is changed: it can't be read. */
bool members_merge(struct members *members, struct span record);
/* Appends one archive_members record, or nothing if none was merged. */
void members_pack(const struct members *members, struct buf *out);
void members_release(struct members *members);

/* Replaces *object. path: where it will be stored, below the prefix. salt: random. */
void members_seal(struct buf *object, const struct archive_key *key, const char *path,
                  struct span salt, struct span record);
/* Decrypts the object in place. Returns what is wrong with it, or NULL. */
const char *members_open(struct buf *object, const struct archive_key *key, const char *path,
                         struct span *ret_record);

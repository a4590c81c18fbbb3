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

/* The merged records of one generation. A zeroed struct has none. */
struct members {
    struct rec_archive_members facts; /* the last merged record, without its `nodes` */
    struct roster roster;             /* the membership list, merged from all records */
};

/* Merges one archive_members record. Returns false, and changes nothing, if it can't be parsed. */
bool members_merge(struct members *members, struct span record);
/* Appends one archive_members record, or nothing if none was merged. */
void members_pack(const struct members *members, struct buf *out);
void members_release(struct members *members);

/* Replaces *object by the sealed record, which opens only under `path`, its place below
 * archive.url. `salt` must be OBJECT_SALT_BYTES random bytes. */
void members_seal(struct buf *object, const struct archive_key *key, const char *path,
                  struct span salt, struct span record);
/* Authenticates and decrypts the object in place. Returns what is wrong with it, or NULL, and
 * *ret_record then points into it. */
const char *members_open(struct buf *object, const struct archive_key *key, const char *path,
                         struct span *ret_record);

/* The archive's encryption key, from archive.key_file, and all that is derived from it. That key
 * heads a list, whose other keys are those of archive.old_keys_file. A zeroed struct means no
 * encryption. The module is pure.
 *
 * Versions up to 0.6.0 made a key of a file's whole text, with its comments. Such a *misread* key
 * is derived too, because their archives need it. */
#pragma once

#include "common/buf.h"

#define ARCHIVE_KEY_BYTES    32U
#define ARCHIVE_KEY_TEXT_MIN 32U

struct archive_key {
    uint64_t id; /* identifies the key in object names; 0 if there is no key */
    uint8_t secret[ARCHIVE_KEY_BYTES];
    const struct archive_key *next; /* an old key, which only decrypts; may be NULL */
    bool is_misread;
};

/* The two readings of archive.key_file. A key's id is 0 if its text is too short. */
struct archive_key_file {
    struct archive_key bare;
    struct archive_key misread; /* the id is also 0 if both readings agree */
    bool is_composite;          /* the bare key has several lines, quotes or a likely comment */
};

/* Makes a key of all of a text, except its white space and byte order mark. Returns false if that
 * is too short. */
bool archive_key_parse(struct span text, struct archive_key *ret_key);
/* Parses the bytes of archive.key_file, all of whose secrets together are the key. Returns false if
 * neither reading gives one. */
bool archive_key_parse_file(struct span bytes, struct archive_key_file *ret_file);
/* Parses the bytes of archive.old_keys_file, each of whose secrets is a key. Replaces *keys by them
 * (struct archive_key), followed by the keys of each key file that may have been copied into the
 * list, and links them. Returns 0, or the number of a wrong line. */
unsigned archive_key_parse_list(struct span bytes, struct buf *keys);
/* Appends a key to *keys unless it is there or has no id, and links them again. */
void archive_key_add(struct buf *keys, const struct archive_key *key);
/* Returns the key with this id in the list that `first` heads, or NULL. */
const struct archive_key *archive_key_find(const struct archive_key *first, uint64_t id);
/* Derives one object's secret from its salt. */
void archive_key_derive(const struct archive_key *key, struct span salt,
                        uint8_t ret_secret[static ARCHIVE_KEY_BYTES]);
/* The next two return a hash chain or a digest as an object's name has it. With a key that is a
 * MAC, because a plain hash would confirm a guess at the content. */
uint64_t archive_key_hide_chain(const struct archive_key *key, uint64_t chain);
void archive_key_hide_hash(const struct archive_key *key, struct span digest,
                           uint64_t ret_hash[static 2]);

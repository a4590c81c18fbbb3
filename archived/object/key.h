/* The archive's encryption key, from archive.key_file, and all that is derived from it. That key
 * heads a list, whose other keys are those of archive.old_keys_file. A zeroed struct means no
 * encryption. The module is pure.
 *
 * Versions up to 0.6.0 made a key of a file's whole text, with its comments. Such a *misread* key
 * is derived too, and only decrypts. */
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

/* Makes a key of all of a text, except its white space and byte order mark. Returns false if that
 * is too short. */
bool archive_key_parse(struct span text, struct archive_key *ret_key);
/* The next two parse archive.key_file and archive.old_keys_file. They append the file's keys to
 * *keys (struct archive_key), the misread ones last, and link them. On failure, *why gets the rest
 * of an error that begins with the file's name. */
bool archive_key_parse_file(struct span text, struct buf *keys, struct buf *why);
bool archive_key_parse_list(struct span text, struct buf *keys, struct buf *why);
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

/* A bucket may have objects of two histories, if two stores have written to one generation. */
#pragma once

#include "archived/tools/archive.h"

/* The ends of all objects. Each must lie in the log that is read. */
struct ends {
    struct buf points; /* struct wal_point, ascending; chains are as in names */
    size_t next;
};

void ends_init(struct ends *ends, const struct listing *listing);
void ends_release(struct ends *ends);
/* The entries from this one on follow. */
void ends_seek(struct ends *ends, uint64_t idx);
/* For each entry in turn. False: an object of another history ends here. */
bool ends_agree(struct ends *ends, const struct archive_key *key, const struct wal_point *point);

/* The names alone prove a fork. Otherwise it may still show when the objects are read. */
bool forks_are_evident(const struct listing *listing);
/* Lists on stderr where the bucket's histories end. */
void forks_explain(const struct archive *archive, uint32_t bucket);
/* `--end`: chains with commas between. In each bucket that has an object with one of them, all that
 * doesn't lead there becomes foreign. False: a message went to stderr. */
bool forks_follow(struct archive *archive, struct span list);

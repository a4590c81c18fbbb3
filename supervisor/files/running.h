/* What a node that runs does to the files that somebody reads. */
#pragma once

#include "bucketd/core/log/log.h"

/* Keeps a bucket's process from starting until the result is closed. -1, and errno EWOULDBLOCK: it
 * runs. */
int running_lock(const char *bucket_dir);
/* Of the salt's segment. */
uint64_t running_edition(struct disk *disk, const struct format_salt *salt);
/* The segment is written anew since it had this edition: its index files aren't those of then. */
bool running_has_replaced(struct disk *disk, const struct format_salt *salt, uint64_t edition);

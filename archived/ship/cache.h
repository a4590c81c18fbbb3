/* The file DIR/archive/BUCKET remembers which archived objects were compared with which versions of
 * the bucket's segment files. Without it, a new process reads the whole log again after the next
 * deletion, and can't tell an archive that has vanished from a new one. It may be lost at any
 * time. */
#pragma once

#include "archived/ship/local.h"

#define CACHE_DIR "archive"

/* Fills the log's segments and the listing, which must be empty. They stay so unless the file is
 * intact, and of this URL and generation. */
void cache_read(const struct config *config, uint64_t generation, struct local_log *log,
                struct listing *listing);
void cache_write(const struct config *config, uint64_t generation, const struct local_log *log,
                 const struct listing *listing);

/* The file DIR/archive/url names the directory that this node has last found as its archive, and
 * that directory's device. Returns false unless it is archive.url. An unknown device is 0. A file
 * that is empty or can't be read counts as naming archive.url, on a device that no disk has. */
bool cache_read_url(const struct config *config, uint64_t *ret_device);
void cache_write_url(const struct config *config, uint64_t device);

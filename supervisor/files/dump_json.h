/* What `sierradb dump --json` prints: one object in a line, whose "type" says what it is.
 * docs/command-line.md has the types. Functions that return an int return the exit status. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/log/format.h"

/* file: the one at `path`, which begins with this header. */
int dump_json_segment(const char *path, struct disk *disk, struct file *file,
                      const struct segment_header *header, bool payload);
/* A segment's file `groups`. */
int dump_json_groups(struct span bytes);
int dump_json_holds(struct span bytes);
int dump_json_index(struct span bytes);

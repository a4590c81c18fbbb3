/* Computes a bucket's settings from the node's configuration and from the arguments that the
 * supervisor gives its process. It does no I/O. */
#pragma once

#include "bucketd/core/bucket.h"
#include "common/config.h"
#include "proto/child_args.h"
#include "proto/split.h"

/* `open_files` is the process's limit of open files. */
void settings_of_bucket(const struct config *c, const struct child_args *args, uint64_t open_files,
                        struct bucket_config *ret_config);
/* Adapts the settings for a split's staged replica. `config->bucket` must be the child's number. */
void settings_stage(const struct msg_split_plan *plan, struct bucket_config *config);

/* A bucket's settings, from those of its node and from what the supervisor says. Pure. */
#pragma once

#include "bucketd/core/bucket.h"
#include "common/config.h"
#include "proto/child_args.h"
#include "proto/split.h"

/* open_files: the limit of its process. */
void settings_of_bucket(const struct config *c, const struct child_args *args, uint64_t open_files,
                        struct bucket_config *ret_config);
/* Makes these settings, whose `bucket` is a child's number, those of its staged replica. */
void settings_stage(const struct msg_split_plan *plan, struct bucket_config *config);
/* The data directory has this format now. */
void settings_on_format(struct bucket *bucket, const struct config *c, uint64_t format);

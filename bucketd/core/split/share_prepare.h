/* Divides a prepare, the log entry with a bucket's part of a two-phase commit, among the buckets
 * that replace that one (its children). share.c calls this. */
#pragma once

#include "bucketd/core/log/prepare.h"

/* Appends the body of a prepare with only those keys and acknowledgements that lie in the child's
 * partitions, or nothing if none does. Returns false if the prepare is malformed. */
[[nodiscard]] bool share_prepare(const struct prepare *prepare, const struct wal_config *child,
                                 struct buf *out);

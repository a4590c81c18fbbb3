/* A child's share of a prepare (share.h). */
#pragma once

#include "bucketd/core/log/prepare.h"

/* Appends the body of a prepare with only those keys and acknowledgements that lie in the child's
 * partitions, or nothing if none does. False: the prepare is malformed. */
bool share_prepare(const struct prepare *prepare, const struct wal_config *child,
                   struct buf *out) MUST_CHECK;

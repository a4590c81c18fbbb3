/* The source of a stream's events, in the order of their versions. It skips trimmed versions. A
 * version that is missing between the stream's ends gives ERR_CORRUPT, never ERR_NOTFOUND. */
#pragma once

#include "bucketd/core/scan/source.h"

extern const struct source_ops stream_source;

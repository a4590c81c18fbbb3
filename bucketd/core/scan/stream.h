/* The source of a stream: its numbers are versions. */
#pragma once

#include "bucketd/core/scan/source.h"

extern const struct source_ops stream_source;

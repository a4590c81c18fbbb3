/* The source of a stream's events (source.h). Its numbers are versions. */
#pragma once

#include "bucketd/core/scan/source.h"

extern const struct source_ops stream_source;

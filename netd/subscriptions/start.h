/* What a subscription follows, and from where: ESUB's and EPSUB's arguments. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"
#include "netd/resp/events.h"
#include "netd/routing/call.h"
#include "proto/key.h"

/* Where a subscription's source starts. */
struct start_args {
    bool latest;
    bool is_checkpoint; /* named in EPSUB's MAP: it can't lie beyond the partition's end */
    uint64_t position;
};

struct stream_source_args {
    struct span stream;
    struct uuid key;
    bool key_given; /* by PARTITION_KEY */
    struct start_args start;
};

struct partition_source_args {
    uint32_t partition;
    struct start_args start;
};

struct subscribe_args {
    uint64_t window; /* 0: not given */
    bool tells_caught_up;
    enum consistency consistency; /* what LATEST lies behind; the connection's */
    struct event_form form;
    struct buf filter; /* filter_word records (proto/filter.h) */
    uint32_t count;
    struct stream_source_args *streams;       /* ESUB */
    struct partition_source_args *partitions; /* EPSUB, ascending, each once */
    /* Without either, and `count` 0: ESUB of $all, $ce-, $et- or $tag-. */
    struct key key;
    struct start_args start;
};

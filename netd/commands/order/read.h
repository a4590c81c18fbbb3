/* One read in the order of all events, from its start to its reply. */
#pragma once

#include "netd/commands/command.h"
#include "netd/order/merged_scan.h"

enum ordered_reply {
    ORDERED_POSITION, /* the end of the store, and no events */
    ORDERED_XRANGE,   /* all events that are asked for, however many */
    ORDERED_XREAD,    /* XREAD and ESCAN end at network.reply_bytes, and after a second */
    ORDERED_ESCAN,
};

struct ordered_args {
    enum ordered_reply reply;
    struct key key;
    struct span filter; /* MATCH and EVENT, as they travel */
    struct order_range range;
    bool after_end; /* the range begins behind the end of the store */
    uint64_t count;
    struct projecting_args projecting;
    struct event_form form;
    bool block;        /* wait for an event if there is none ... */
    uint64_t block_ms; /* ... so long; 0: as long as it takes */
};

/* Answers the request later. It keeps no view into the arguments. */
void ordered_read_start(struct request *request, const struct ordered_args *asked);

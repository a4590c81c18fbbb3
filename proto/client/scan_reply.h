/* What ESCAN and EPSCAN answer with FIELDS, in RESP3. Pure. */
#pragma once

#include "common/buf.h"
#include "proto/resp_reply.h"

struct scan_reply {
    bool more;
    uint64_t next;      /* with a filter, and where there is more: the position to go on at */
    uint64_t count;     /* events that are left in `events` */
    struct span events; /* of each its values */
};

/* An error reply, to any command: *why gets its text. ERR_DENIED for NOPERM, else ERR_INVALID. */
enum err scan_reply_refusal(struct span reply, struct buf *why) MUST_CHECK;
/* Of any error, *why says what it is. */
enum err scan_reply_begin(struct span reply, struct scan_reply *ret_scan,
                          struct buf *why) MUST_CHECK;
/* Takes the next event off. */
enum err scan_reply_next(struct scan_reply *scan, struct span ret_values[], unsigned count,
                         struct buf *why) MUST_CHECK;

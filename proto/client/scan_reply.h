/* Parses the RESP3 reply of ESCAN or EPSCAN with FIELDS, into views of its bytes. On an error, each
 * function appends the reason to `why`. Pure. */
#pragma once

#include "common/buf.h"
#include "proto/resp_reply.h"

struct scan_reply {
    bool more;
    uint64_t next;      /* where a filtered scan continues, if `more` is set */
    uint64_t count;     /* events that are left in `events` */
    struct span events; /* the unread events, each a RESP array of values */
};

/* Converts any command's error reply: to ERR_DENIED for NOPERM, and otherwise to ERR_INVALID. */
enum err scan_reply_refusal(struct span reply, struct buf *why);
/* Parses up to the first event. An error reply is passed to scan_reply_refusal, and a malformed
 * reply yields ERR_PROTOCOL. */
enum err scan_reply_begin(struct span reply, struct scan_reply *ret_scan, struct buf *why);
/* Takes the next event. Returns ERR_PROTOCOL if none is left, or it doesn't have `count` values. */
enum err scan_reply_next(struct scan_reply *scan, struct span ret_values[], unsigned count,
                         struct buf *why);

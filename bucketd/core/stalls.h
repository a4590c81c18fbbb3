/* Judges a replica's disk by how long the log, or a single read, has to wait for it, so that Raft
 * can move leadership away from a slow or hung disk. It does no I/O.
 *
 * One slow wait gives STALL_SLOW_DISK, which becomes STALL_DISK while the wait exceeds
 * DISK_STALLED_MS. The disk has recovered after several times `limit_ns` without a slow wait. An
 * idle disk proves nothing, so after a slow wait of the log it also needs a quick flush. */
#pragma once

#include "proto/messages.h"

/* The lowest limit for a read, which may queue in the device behind those of all other buckets. */
#define READ_SLOW_MS_MIN 5000U

struct stalls {
    uint64_t limit_ns; /* a longer wait is slow; set by the owner */
    enum stall stall;  /* the verdict; never STALL_SILENT */
    bool is_overdue;   /* the log's present wait is over the limit */
    bool read_hangs;   /* a read's present wait is over its limit */
    uint64_t slow_ns;  /* the last moment of a slow wait */
    bool needs_flush;  /* no flush has been quick since the log's last slow wait */
};

void stalls_on_flush(struct stalls *stalls, uint64_t took_ns, uint64_t now_ns);
/* `awaited_ns` and `reading_ns` tell since when the log and the oldest read have been waiting, or
 * are 0 if they aren't. Returns when to call it again. */
uint64_t stalls_turn(struct stalls *stalls, uint64_t awaited_ns, uint64_t reading_ns,
                     uint64_t now_ns);

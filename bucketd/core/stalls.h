/* Judges a replica's disk by how long the log has to wait for it. Pure. */
#pragma once

#include "proto/messages.h"

struct stalls {
    uint64_t limit_ns; /* a longer wait is slow; set by the owner */
    enum stall stall;  /* never STALL_SILENT */
    bool is_overdue;   /* the present wait is over the limit */
    uint64_t slow_ns;  /* the last moment of a slow wait */
    bool was_quick;    /* a flush since then */
};

void stalls_on_flush(struct stalls *stalls, uint64_t took_ns, uint64_t now_ns);
/* awaited_ns: since when the log has been waiting; 0: it isn't. Returns the next wanted time. */
uint64_t stalls_turn(struct stalls *stalls, uint64_t awaited_ns, uint64_t now_ns);

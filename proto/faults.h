/* Faults of a node that concern its clients rather than its buckets. netd finds them, gossips them,
 * and reports them to the supervisor. */
#pragma once

#include "common/buf.h"

/* Nodes exchange these as bits, so a number is never reused. */
enum fault {
    FAULT_LOCKED_OUT,
    FAULT_USERS_STALE,
    FAULT_NO_CERTIFICATE,
    FAULT_CERTIFICATE_STALE,
    FAULT_CERTIFICATE_INVALID,
    FAULT_NO_CONNECTIONS,
    FAULT_FENCED,
};
#define FAULT_KINDS   7u
#define FAULT_WHY_LEN 300u

struct fault_kind {
    const char *name; /* the name in statistics, and the metric's label */
    const char *text; /* names no file or user: anybody may read it */
    bool unready;     /* the node isn't ready, because it can't serve new clients */
};

struct faults {
    uint64_t bits;
    char whys[FAULT_KINDS][FAULT_WHY_LEN]; /* the cause and remedy of each fault in `bits` */
};

const struct fault_kind *fault_kind(enum fault fault);

static inline bool fault_is_in(enum fault fault, uint64_t bits)
{
    return (bits >> fault & 1) != 0;
}

/* Sets a fault. `why` is copied as a single line, and truncated to fit. */
void faults_add(struct faults *faults, enum fault fault, struct span why);
/* Lines for stats_reply: "fault_NAME 0" or 1 for each kind, and "why_NAME ..." for those with 1. */
void faults_print(const struct faults *faults, struct buf *out);

/* Describes each kind of fault, and says whether it makes the node unready. */
#include "proto/faults.h"

const struct fault_kind *fault_kind(enum fault fault)
{
    static const struct fault_kind kinds[FAULT_KINDS] = {
        [FAULT_LOCKED_OUT] = {"locked_out", "nobody can log in", true},
        [FAULT_USERS_STALE] = {"users_stale", "the users file can't be loaded", false},
        [FAULT_NO_CERTIFICATE] = {"no_certificate", "no TLS certificate is loaded", true},
        [FAULT_CERTIFICATE_STALE] = {"certificate_stale", "the new TLS certificate can't be loaded",
                                     false},
        [FAULT_CERTIFICATE_INVALID] = {"certificate_invalid",
                                       "the TLS certificate has expired or isn't valid yet", true},
        [FAULT_NO_CONNECTIONS] = {"no_connections", "new connections are refused", true},
        [FAULT_FENCED] = {"fenced", "a split has stopped appends and reads", true},
    };
    return &kinds[fault];
}

void faults_add(struct faults *faults, enum fault fault, struct span why)
{
    size_t len = min_u64(why.len, FAULT_WHY_LEN - 1);
    while (len > 0 && len < why.len && (why.ptr[len] & 0xc0) == 0x80) /* don't split a character */
        len--;
    char *to = faults->whys[fault];
    for (size_t i = 0; i < len; i++)
        to[i] = (char)(why.ptr[i] < ' ' ? ' ' : why.ptr[i]);
    to[len] = '\0';
    faults->bits |= UINT64_C(1) << fault;
}

void faults_print(const struct faults *faults, struct buf *out)
{
    for (enum fault fault = 0; fault < FAULT_KINDS; fault++) {
        const char *name = fault_kind(fault)->name;
        buf_printf(out, "fault_%s %d\n", name, fault_is_in(fault, faults->bits));
        if (fault_is_in(fault, faults->bits))
            buf_printf(out, "why_%s %s\n", name, faults->whys[fault]);
    }
}

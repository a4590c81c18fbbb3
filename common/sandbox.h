/* A process gives up for good what it doesn't need, so that a fault in it doesn't give away the
 * node: capabilities, files, sockets, other processes, and some 25 system calls. What the kernel
 * doesn't know is left out, and the rest holds.
 *
 * Call one of these before the first thread begins: Linux lets each thread give up its own rights,
 * and those that it starts inherit that. Files that are open stay open. */
#pragma once

#include "common/config.h"
#include "common/log.h"

/* Its bucket's directory, which must exist. With Landlock's first version, all files. */
void sandbox_enter_bucketd(const struct config *config, uint64_t bucket, const struct log *log);
/* TCP, and names of other machines. Certificates and users come from common/opener.h. */
void sandbox_enter_netd(const struct config *config, const struct log *log);
/* TCP. */
void sandbox_enter_webd(const struct config *config, const struct log *log);
/* TCP and names as for netd, or else the archive's directory, which must exist. It may read
 * `readable` and write `writable`; either may be NULL. */
void sandbox_enter_archived(const struct config *config, const char *readable, const char *writable,
                            const struct log *log);
/* For a process that needs its loop before it can enter: call it before the loop is made. Newer
 * versions of libuv make an io_uring, and what is done through one doesn't pass seccomp. */
void sandbox_deny_io_uring(void);

/* What this kernel, or a container's own filter, doesn't have: "Landlock", "seccomp", "Landlock and
 * seccomp", or the same with "Landlock for bucketd"; NULL: nothing is missing. */
const char *sandbox_missing(void);

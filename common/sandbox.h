/* Sandboxes a process irreversibly, so that a flaw in it doesn't compromise the node. The process
 * drops its capabilities, Landlock restricts its files, and seccomp denies unneeded socket families
 * and some 25 system calls. A mechanism that the kernel lacks is skipped, and the others still
 * apply.
 *
 * Call a sandbox_enter_ function before starting any thread: it restricts only the calling thread
 * and those that it starts later. Files that are already open stay usable. */
#pragma once

#include "common/config.h"
#include "common/log.h"

/* Allows the bucket's directory, which must exist, and Unix sockets in run_dir, but no network.
 * With version 1 of Landlock, files aren't restricted. */
void sandbox_enter_bucketd(const struct config *config, uint64_t bucket, const struct log *log);
/* Allows TCP, UDP and name resolution, reading run_dir, and creating sockets there. Certificates
 * and the users file come through common/opener.h. */
void sandbox_enter_netd(const struct config *config, const struct log *log);
/* Allows TCP and UDP, but none of the node's files. */
void sandbox_enter_webd(const struct config *config, const struct log *log);
/* Allows the network and name resolution for S3, or else the archive's directory, which must exist.
 * The process may also read `readable` and write `writable`; either may be NULL. */
void sandbox_enter_archived(const struct config *config, const char *readable, const char *writable,
                            const struct log *log);
/* A process that creates its event loop before it enters the sandbox must call this first. Newer
 * versions of libuv would create an io_uring, whose operations bypass seccomp. */
void sandbox_deny_io_uring(void);

/* Names the mechanisms that the kernel lacks or a container blocks: "Landlock", "seccomp" or
 * "Landlock and seccomp", with "Landlock for bucketd" if Landlock has only version 1. Returns NULL
 * if nothing is missing. */
const char *sandbox_missing(void);

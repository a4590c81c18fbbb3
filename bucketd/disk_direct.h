/* Durable writes past the page cache: the disk writes and flushes, and the kernel has little else
 * to do. For a log, which grows into zeros that are there already.
 *
 * All others read and write the file through the page cache. Linux drops what it holds there of the
 * blocks that are written here, and lets nobody change their pages meanwhile. Nobody else may write
 * to the same blocks. */
#pragma once

#include "common/bytes.h"

/* Of one descriptor. Zeroed: nothing was written yet. */
struct direct {
    bool on;         /* the descriptor passes the page cache by */
    bool refused;    /* the file system can't do it */
    uint8_t *blocks; /* what is written next; begins with what stands before `end` in its block */
    uint64_t end;    /* of the last write, or where the next one begins */
};

void direct_release(struct direct *direct);
/* Whether bytes can be written in this way. Zeros follow them up to `zeros_end`, and nobody else
 * writes to the file before that place meanwhile. */
bool direct_begin(struct direct *direct, int fd, uint64_t offset, size_t len, uint64_t zeros_end);
/* After direct_begin. False: errno tells why; with EINVAL the page cache remains. */
bool direct_write(struct direct *direct, int fd, uint64_t offset, const void *from, size_t len);
/* Before the descriptor is used in another way. */
void direct_end(struct direct *direct, int fd);

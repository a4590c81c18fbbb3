/* Durable writes with O_DIRECT, for a log that grows into preallocated zeros. They bypass the page
 * cache, so the disk writes and flushes, and the kernel has little else to do.
 *
 * All other reads and writes of the file go through the page cache. Linux drops its cached pages of
 * the blocks that are written here, and lets nobody change those pages meanwhile. Nobody else may
 * write to the same blocks. */
#pragma once

#include "common/bytes.h"

/* The state of one descriptor. It is zeroed before the first write. */
struct direct {
    bool on;      /* the descriptor has O_DIRECT */
    bool refused; /* the file system lacks O_DIRECT, or isn't trusted with it */
    /* The aligned write buffer. Between writes, it begins with the file's bytes from the last block
     * boundary up to `end`. */
    uint8_t *blocks;
    uint64_t end; /* the file offset at which the next write is expected */
};

void direct_release(struct direct *direct);
/* Returns true if these bytes can be written directly, and then sets O_DIRECT. Zeros must follow
 * them up to `zeros_end`, and nobody else may write to the file before that offset meanwhile. */
bool direct_begin(struct direct *direct, int fd, uint64_t offset, size_t len, uint64_t zeros_end);
/* Writes the bytes durably, padded to whole blocks. direct_begin must have returned true. If this
 * returns false, errno tells why. After EINVAL the caller can still write through the page
 * cache. */
bool direct_write(struct direct *direct, int fd, uint64_t offset, const void *from, size_t len);
/* Clears O_DIRECT. Call it before the descriptor is used in another way. */
void direct_end(struct direct *direct, int fd);

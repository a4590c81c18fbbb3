/* Makes the log's writes durable with one system call, by O_DIRECT and RWF_DSYNC. disk_posix.c
 * falls back to a write and a sync if direct_begin refuses, or if direct_write fails with EINVAL.
 *
 * O_DIRECT needs whole blocks, so each write is padded. It begins with the bytes that its first
 * block has already, which are kept from the previous write or else read from the file. It ends
 * with zeros, which direct_begin's contract makes safe. */
#include "bucketd/disk_direct.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "common/assert.h"

/* No disk wants larger blocks. */
#define BLOCK_BYTES 4096u
/* Larger writes gain nothing. */
#define WRITE_BYTES_MAX (256u << 10)
/* read_back loads the page cache in pieces of this size. */
#define PIECE_BYTES (128u << 10)

static bool is_known(int fd);
static void read_back(int fd, uint64_t from, uint64_t to);

void direct_release(struct direct *direct)
{
    free(direct->blocks);
    *direct = (struct direct){0};
}

bool direct_begin(struct direct *direct, int fd, uint64_t offset, size_t len, uint64_t zeros_end)
{
    if (direct->refused || len > WRITE_BYTES_MAX || align_up(offset + len, BLOCK_BYTES) > zeros_end)
        return false;
    if (direct->on)
        return true;
    direct->refused = !is_known(fd) || fcntl(fd, F_SETFL, O_DIRECT) != 0;
    direct->on = !direct->refused;
    if (direct->on && direct->blocks == NULL) {
        direct->blocks = aligned_alloc(BLOCK_BYTES, WRITE_BYTES_MAX + 2 * BLOCK_BYTES);
        ASSERT(direct->blocks != NULL);
    }
    return direct->on;
}

/* Only ext4 and XFS are trusted. Other file systems may accept O_DIRECT and omit the sync, copy
 * each block, or let pages be changed while their blocks are written. */
static bool is_known(int fd)
{
    struct statfs info;
    return fstatfs(fd, &info) == 0 &&
           (info.f_type == EXT4_SUPER_MAGIC || info.f_type == XFS_SUPER_MAGIC);
}

bool direct_write(struct direct *direct, int fd, uint64_t offset, const void *from, size_t len)
{
    uint8_t *blocks = direct->blocks;
    size_t kept = offset % BLOCK_BYTES, end = kept + len, size = align_up(end, BLOCK_BYTES);
    uint64_t begin = offset - kept;
    if (kept > 0 && direct->end != offset) {
        ssize_t got = pread(fd, blocks, BLOCK_BYTES, (off_t)begin);
        if (got != BLOCK_BYTES) {
            errno = got < 0 ? errno : EIO;
            return false;
        }
        direct->end = offset;
    }
    memcpy(blocks + kept, from, len);
    memset(blocks + end, 0, size - end);
    for (size_t done = 0; done < size;) {
        struct iovec rest = {.iov_base = blocks + done, .iov_len = size - done};
        ssize_t put = pwritev2(fd, &rest, 1, (off_t)(begin + done), RWF_DSYNC);
        if (put < 0 && errno == EINTR)
            continue;
        if (put == 0)
            errno = EIO;
        if (put <= 0) {
            direct->refused = errno == EINVAL;
            return false;
        }
        done += (size_t)put;
    }
    size_t last = end - end % BLOCK_BYTES;
    if (last > 0)
        memcpy(blocks, blocks + last, end - last);
    direct->end = offset + len;
    read_back(fd, offset, direct->end);
    return true;
}

/* Direct writes bypass the page cache. This loads each completed piece into it, for readers that
 * lag a little and for a start after a kill. The last piece is left out, since it is still written
 * to. */
static void read_back(int fd, uint64_t from, uint64_t to)
{
    from -= from % PIECE_BYTES;
    to -= to % PIECE_BYTES;
    for (; from < to; from += PIECE_BYTES)
        (void)posix_fadvise(fd, (off_t)from, PIECE_BYTES, POSIX_FADV_WILLNEED);
}

void direct_end(struct direct *direct, int fd)
{
    if (!direct->on) /* threads that share a descriptor for reading must write nothing here */
        return;
    ASSERT(fcntl(fd, F_SETFL, 0) == 0);
    direct->on = false;
}

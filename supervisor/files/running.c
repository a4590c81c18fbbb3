/* A tool first tries to lock the bucket's directory. If a bucketd runs, the tool notes a segment's
 * edition before it opens the index, which would seem corrupt after a replacement. */
#include "supervisor/files/running.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <unistd.h>

#include "bucketd/core/index/index.h"

/* A bucketd holds an exclusive lock on its directory, so this shared one excludes only a
 * bucketd. */
int running_lock(const char *bucket_dir)
{
    const int fd = open(bucket_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0 && flock(fd, LOCK_SH | LOCK_NB) != 0) {
        const int reason = errno;
        close(fd);
        errno = reason;
        return -1;
    }
    return fd;
}

uint64_t running_edition(struct disk *disk, const struct format_salt *salt)
{
    struct segment_header header;
    return wal_header_peek(disk, salt, &header) == ERR_OK ? header.edition : 0;
}

/* Compaction removes the index files before it exchanges the data file. A missing index therefore
 * shows a replacement whose new edition isn't visible yet. */
bool running_has_replaced(struct disk *disk, const struct format_salt *salt, uint64_t edition)
{
    char dir[32], path[64];
    struct file *file = NULL;
    snprintf(path, sizeof path, "%s/%s", wal_segment_dir(salt->segment, dir), index_file_names[0]);
    const enum err err = disk->ops->open(disk, path, OPEN_READ, &file);
    if (err == ERR_OK)
        disk->ops->close(disk, file);
    return err == ERR_NOTFOUND || running_edition(disk, salt) != edition;
}

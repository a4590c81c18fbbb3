/* Compares the bucket's open newest segment with the file that its path leads to.
 *
 * The periodic check only raises a suspicion, because the log may seal and compact the segment
 * meanwhile. The bucket's own thread then repeats it on the log's present state. */
#include "bucketd/watch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "bucketd/core/log/segment.h"
#include "bucketd/disk_posix.h"
#include "common/assert.h"

#define INTERVAL_NS (100 * NS_PER_MS)
/* A staged replica waits this much longer for each segment that it checks. */
#define SEGMENT_NS (NS_PER_MS / 5)
/* The supervisor kills a process that has given up. This limit is for one that is too busy. */
#define KILL_WAIT_S 10U

static void check_work(uv_work_t *work);
static void check_done(uv_work_t *work, int status);
static bool is_displaced(const struct watch *watch, int fd, const struct end_record *end);
static bool is_broken(const struct watch *watch, uint64_t sealed);

void watch_begin_check(struct watch *watch)
{
    const struct file *file = bucket_newest_file(watch->bucket, &watch->end);
    watch->fd = file != NULL ? fcntl(disk_posix_fd(file), F_DUPFD_CLOEXEC, 0) : -1;
    if (watch->fd < 0)
        return;
    watch->due_ns = UINT64_MAX;
    watch->work.data = watch;
    ASSERT(uv_queue_work(watch->env->loop, &watch->work, check_work, check_done) == 0);
}

void watch_check(const struct watch *watch)
{
    struct end_record end;
    const struct file *file = bucket_newest_file(watch->bucket, &end);
    if (file != NULL && is_displaced(watch, disk_posix_fd(file), &end))
        watch_give_up(watch);
}

void watch_give_up(const struct watch *watch)
{
    struct end_record end;
    (void)bucket_newest_file(watch->bucket, &end);
    log_error(watch->env->env.log, "bucket.files_replaced",
              "path=\"%s\" what=\"files were moved, removed, replaced or cut under the running "
              "node\" help=\"keep the old files, if there are any: they may have more events\"",
              watch->dir.text);
    if (end.disk_id == 0)
        _exit(EXIT_FAILURE);
    disk_posix_unlock(watch->env->env.disk);
    msg_pack_log_replaced(child_outbox(watch->child),
                          &(struct msg_log_replaced){.segment = end.segment,
                                                     .disk_id = end.disk_id,
                                                     .edition = end.edition,
                                                     .synced = end.synced});
    child_flush(watch->child);
    /* The process sleeps, since after an exit the supervisor might drop the link before it has read
     * the message. */
    sleep(KILL_WAIT_S);
    _exit(EXIT_FAILURE);
}

static void check_work(uv_work_t *work)
{
    struct watch *watch = work->data;
    watch->is_suspect = is_displaced(watch, watch->fd, &watch->end);
    close(watch->fd);
}

static void check_done(uv_work_t *work, int)
{
    struct watch *watch = work->data;
    const uint64_t sealed = watch->is_staged ? watch->end.segment : 0;
    watch->due_ns = watch->is_suspect ? 0 : uv_hrtime() + INTERVAL_NS + (sealed * SEGMENT_NS);
    if (watch->is_suspect)
        watch_check(watch);
}

/* Other errors than a missing name are left to the log's own reads and writes. */
static bool is_displaced(const struct watch *watch, int fd, const struct end_record *end)
{
    char name[48];
    struct stat named;
    struct stat opened;
    for (uint64_t sealed = 0; watch->is_staged && sealed < end->segment; sealed++) {
        if (is_broken(watch, sealed))
            return true;
    }
    wal_data_path(end->segment, false, name);
    if (stat(layout_path(watch->dir.text, name).text, &named) != 0)
        return errno == ENOENT || errno == ENOTDIR;
    return fstat(fd, &opened) == 0 &&
           (opened.st_dev != named.st_dev || opened.st_ino != named.st_ino ||
            (uint64_t)opened.st_size < end->allocated);
}

/* An intact sealed segment ends with a footer that names its own place. */
static bool is_broken(const struct watch *watch, uint64_t sealed)
{
    char name[48];
    struct stat file;
    struct segment_footer footer;
    wal_data_path(sealed, false, name);
    const int fd = open(layout_path(watch->dir.text, name).text, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno != EMFILE && errno != ENFILE && errno != ENOMEM;
    const off_t at = fstat(fd, &file) == 0 ? file.st_size - (off_t)sizeof footer : -1;
    const bool is_read = pread(fd, &footer, sizeof footer, at) == (ssize_t)sizeof footer;
    close(fd);
    return !is_read || footer.magic != FOOTER_MAGIC || footer.data_end != (uint64_t)at;
}

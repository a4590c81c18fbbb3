/* The step of a restore that downloads an archive. A child process, sierradb-archived, unpacks it
 * into an ordinary backup, restore->unpacked.
 *
 * The later steps get its segments as hard links, and replace a file rather than change its
 * entries. So the download stays valid until the restore is complete, and a run that follows a kill
 * or a failure in any step fetches only what is missing (archived/tools/journal.h). */
#include <stdio.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/layout.h"
#include "supervisor/backup/restoring.h"
#include "supervisor/backup/target.h"
#include "supervisor/operator/tasks.h"

static bool has_download(const struct restore *restore)
{
    return access(layout_path(restore->unpacked, "buckets").text, F_OK) == 0;
}

void unpacking_resume(struct restore *restore)
{
    restore->keeps_download = has_download(restore);
    if (restore->keeps_download)
        fprintf(stderr, "sierradb: resuming the interrupted restore in %s\n", restore->dir);
}

bool unpacking_run(struct restore *restore, const char *url, bool only_describes)
{
    const char *end = options_get(restore->options, "end");
    struct msg_archive_task task = {
        .task = only_describes ? ARCHIVE_TASK_DESCRIBE : ARCHIVE_TASK_UNPACK,
        .dir = span_str(restore->unpacked),
        .until = restore->until.position,
        .all = options_get(restore->options, "all") != NULL,
        .end = span_str(end != NULL ? end : ""),
        .truncates = span_of(restore->truncates, sizeof restore->truncates)};
    if (!tasks_set_url(restore->config, url, &task.generation) || !tree_make(restore->unpacked))
        return false;
    const int status = tasks_run(restore->config, &task);
    restore->keeps_download |= status != EXIT_FAILURE && has_download(restore);
    return status == EXIT_SUCCESS;
}

/* A quarter more allows for the segments that are cut, and for other users of the disk. */
void unpacking_plan_division(struct restore *restore, uint64_t bytes)
{
    struct statvfs disk;
    restore->is_short_of_space = restore->sources[0].is_unpacked &&
                                 (statvfs(restore->part, &disk) != 0 ||
                                  (uint64_t)disk.f_bavail * disk.f_frsize < bytes + (bytes / 4));
}

bool unpacking_release(const struct restore *restore, uint32_t bucket)
{
    return !restore->is_short_of_space ||
           tree_remove(layout_bucket(restore->unpacked, bucket).text);
}

void unpacking_abandon(struct restore *restore)
{
    (void)(restore->keeps_download ? target_clear : tree_remove)(restore->part);
    fprintf(stderr, "Nothing was restored.\n");
    if (restore->keeps_download && restore->member == NULL)
        restore_tell_kept(restore->part);
}

void restore_tell_kept(const char *dir)
{
    fprintf(stderr,
            "The download is kept. Run the command again to resume it, or remove %s to free its "
            "space.\n",
            dir);
}

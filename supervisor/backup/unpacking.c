/* sierradb-archived makes a backup of the archive, in the directory that is being restored. */
#include <stdlib.h>

#include "common/layout.h"
#include "supervisor/backup/restoring.h"
#include "supervisor/backup/tasks.h"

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
    return tasks_set_url(restore->config, url, &task.generation) && tree_make(restore->unpacked) &&
           tasks_run(restore->config, &task) == EXIT_SUCCESS;
}

/* Records a log's end for a bucket that can't reach its own directory any more. This is the only
 * write of the supervisor to a bucket's files. It is rare enough to wait for the disk. */
#include "supervisor/node/log_end.h"

#include "bucketd/core/log/segment.h"
#include "bucketd/disk_posix.h"
#include "common/layout.h"

void log_end_record(struct node_child *child, const struct msg_log_replaced *replaced)
{
    struct node *node = child->node;
    const struct supervised *supervised = &node->supervisor.children[child->number];
    const struct format_salt salt = {.cluster_id = node->meta->cluster_id,
                                     .bucket = supervised->index};
    const struct end_record end = {.segment = replaced->segment,
                                   .disk_id = replaced->disk_id,
                                   .edition = replaced->edition,
                                   .synced = replaced->synced};
    const char *root = node->config->dir;
    const struct layout_path staged = layout_path(root, SPLIT_DIR_NEXT);
    const struct layout_path dir =
        layout_bucket(supervised->kind == CHILD_STAGED ? staged.text : root, supervised->index);
    struct disk *disk = disk_posix_open(dir.text, &node->log);
    enum err err = disk != NULL ? disk->ops->mkdir(disk, "segments") : ERR_IO;
    if (err == ERR_OK)
        err = wal_newest_write_with_end(disk, &salt, &end);
    if (err != ERR_OK)
        log_error(&node->log, "bucket.end_not_recorded",
                  "path=\"%s\" error=%s effect=\"events may be lost, and no start will tell\"",
                  dir.text, err_name(err));
    if (disk != NULL)
        disk_posix_close(disk);
    supervisor_on_unlinked(&node->supervisor, child->number, node_now_ms());
    if (supervised->kind == CHILD_STAGED && !supervised->released)
        splitter_on_log_replaced(node->splitter, supervised->index);
}

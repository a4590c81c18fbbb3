/* Moving a log aside, and removing the oldest ones. */
#include "bucketd/core/repair/aside.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bucketd/core/log/segment.h"
#include "bucketd/core/repair/rewrite.h"

#define ASIDE_PREFIX "damaged-"
#define ASIDE_MAX    3u
/* A log while it is being removed. */
#define RELEASED_DIR "released"

struct aside_list {
    uint32_t count;
    uint64_t oldest, newest; /* numbers */
    bool released;           /* a crash has left RELEASED_DIR */
};

static enum err keep_newest(struct disk *disk, uint32_t count);
static void on_name(void *ctx, const char *name);

void aside_log(struct env *env, const char *why)
{
    struct disk *disk = env->disk;
    struct aside_list list = {0};
    char name[32];
    enum err err = disk->ops->list(disk, ".", on_name, &list);
    snprintf(name, sizeof name, ASIDE_PREFIX "%lu", list.newest + 1);
    if (err == ERR_OK)
        err = disk->ops->rename(disk, "segments", name);
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, ".");
    if (err == ERR_OK)
        log_error(env->log, "bucket.set_aside",
                  "reason=\"%s\" as=%s effect=\"fed again by the other replicas\"", why, name);
    env->ops->fatal(env, err, "log set aside");
}

enum err aside_remove_all(struct disk *disk)
{
    enum err err = keep_newest(disk, 0);
    if (err == ERR_OK)
        err = rewrite_remove(disk);
    if (err == ERR_OK)
        err = disk->ops->unlink(disk, REWRITE_DIR);
    if (err == ERR_OK || err == ERR_NOTFOUND)
        err = disk->ops->rename(disk, "segments", RELEASED_DIR);
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, ".");
    if (err == ERR_OK)
        err = wal_dir_remove(disk, RELEASED_DIR, true);
    return err == ERR_OK ? disk->ops->sync_dir(disk, ".") : err;
}

enum err aside_remove_logs(struct disk *disk, bool may)
{
    struct aside_list list = {0};
    enum err err = disk->ops->list(disk, ".", on_name, &list);
    if (err == ERR_OK && list.count > 0 && !may)
        return ERR_AGAIN;
    if (err == ERR_OK)
        err = keep_newest(disk, 0);
    return err == ERR_OK ? disk->ops->sync_dir(disk, ".") : err;
}

enum err aside_prune(struct disk *disk)
{
    return keep_newest(disk, ASIDE_MAX);
}

static enum err keep_newest(struct disk *disk, uint32_t count)
{
    struct aside_list list = {0};
    enum err err = disk->ops->list(disk, ".", on_name, &list);
    if (err == ERR_OK && list.released)
        err = wal_dir_remove(disk, RELEASED_DIR, true);
    while (err == ERR_OK && list.count > count) {
        char name[32];
        snprintf(name, sizeof name, ASIDE_PREFIX "%lu", list.oldest);
        err = wal_dir_remove(disk, name, true);
        list = (struct aside_list){0};
        if (err == ERR_OK)
            err = disk->ops->list(disk, ".", on_name, &list);
    }
    return err;
}

static void on_name(void *ctx, const char *name)
{
    struct aside_list *list = ctx;
    size_t prefix = sizeof ASIDE_PREFIX - 1;
    list->released |= strcmp(name, RELEASED_DIR) == 0;
    if (strncmp(name, ASIDE_PREFIX, prefix) != 0)
        return;
    char *end;
    uint64_t number = strtoull(name + prefix, &end, 10);
    if (end == name + prefix || *end != '\0')
        return; /* somebody else's */
    list->oldest = list->count == 0 ? number : min_u64(list->oldest, number);
    list->newest = max_u64(list->newest, number);
    list->count++;
}

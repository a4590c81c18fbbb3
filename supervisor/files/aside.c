/* Finds logs that were set aside. */
#include "supervisor/files/aside.h"

#include <sys/stat.h>
#include <fts.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "common/assert.h"
#include "common/layout.h"

#define PREFIX "damaged-"

struct aside aside_find(const char *bucket_dir)
{
    struct aside aside = {0};
    char *paths[] = {(char *)(uintptr_t)bucket_dir, NULL};
    FTS *files = fts_open(paths, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    for (FTSENT *file; files != NULL && (file = fts_read(files)) != NULL;) {
        if (file->fts_info == FTS_DP || file->fts_level == 0)
            continue;
        bool log = file->fts_info == FTS_D && strncmp(file->fts_name, PREFIX, strlen(PREFIX)) == 0;
        if (file->fts_level == 1 && !log)
            fts_set(files, file, FTS_SKIP);
        else if (file->fts_statp != NULL)
            aside.bytes += (uint64_t)file->fts_statp->st_blocks * 512;
        aside.count += file->fts_level == 1 && log;
    }
    if (files != NULL)
        fts_close(files);
    return aside;
}

void aside_add(json_t *status)
{
    const char *dir = json_string_value(json_object_get(status, "dir"));
    const json_t *processes = json_object_get(status, "processes");
    for (size_t i = 0; dir != NULL && i < json_array_size(processes); i++) {
        json_t *process = json_array_get(processes, i);
        const json_t *index = json_object_get(process, "index");
        if (!json_is_integer(index))
            continue;
        const struct layout_path path = layout_bucket(dir, (uint64_t)json_integer_value(index));
        struct aside aside = aside_find(path.text);
        if (aside.count == 0)
            continue;
        json_t *found = json_pack("{s:i, s:I, s:s}", "count", (int)aside.count, "bytes",
                                  (json_int_t)aside.bytes, "dir", path.text);
        ASSERT(found != NULL);
        json_object_set_new(process, "set_aside", found);
    }
}

/* Walks a bucket's `segments` without following links, and resolves each link that it meets. A link
 * to nothing is left to the other checks, which take it for a missing file. */
#include "supervisor/files/verify_links.h"

#include <fts.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "common/layout.h"

void verify_links(const char *bucket_dir, void (*on_link)(void *ctx, const char *path), void *ctx)
{
    struct layout_path segments = layout_path(bucket_dir, "segments");
    char root[PATH_MAX];
    char target[PATH_MAX];
    if (realpath(bucket_dir, root) == NULL)
        return;
    const struct layout_path inside = layout_path(root, "");
    FTS *walk = fts_open((char *[]){segments.text, NULL}, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    if (walk == NULL)
        return;
    for (const FTSENT *entry; (entry = fts_read(walk)) != NULL;) {
        if (entry->fts_info == FTS_SL && realpath(entry->fts_path, target) != NULL &&
            strncmp(target, inside.text, strlen(inside.text)) != 0)
            on_link(ctx, entry->fts_path);
    }
    fts_close(walk);
}

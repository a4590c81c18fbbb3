/* Where the logs lie in a data directory, and in a backup. Within a bucket's directory, paths come
 * from bucketd/core/log. */
#pragma once

#include <inttypes.h>
#include <stdio.h>

#define LAYOUT_LOG_FILE "data.evts"

/* Paths are returned by value, so `layout_path(...).text` can be passed as an argument. */
struct layout_path {
    char text[4200]; /* a directory of any length that Linux takes, and a name */
};

struct layout_name {
    char text[96];
};

/* Returns ROOT/NAME, or an empty path if that is too long. */
static inline struct layout_path layout_path(const char *root, const char *name)
{
    struct layout_path path;
    if (snprintf(path.text, sizeof path.text, "%s/%s", root, name) >= (int)sizeof path.text)
        path.text[0] = '\0'; /* a truncated path could name the wrong file */
    return path;
}

/* ROOT/buckets/00003 */
static inline struct layout_path layout_bucket(const char *root, uint64_t bucket)
{
    struct layout_name name;
    (void)snprintf(name.text, sizeof name.text, "buckets/%05" PRIu64, bucket);
    return layout_path(root, name.text);
}

/* buckets/00003/segments/0000000007/FILE, below a root. */
static inline struct layout_name layout_segment_file(uint32_t bucket, uint64_t segment,
                                                     const char *file)
{
    struct layout_name name;
    (void)snprintf(name.text, sizeof name.text, "buckets/%05" PRIu32 "/segments/%010" PRIu64 "/%s",
                   bucket, segment, file);
    return name;
}

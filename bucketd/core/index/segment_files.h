/* The table of the files that a sealed segment has beside its data and its three index files. All
 * are derived from the log, and written in the background. Nothing waits for them. */
#pragma once

#include "bucketd/core/index/index.h"

enum segment_file_kind { SEGMENT_FILE_NAMES, SEGMENT_FILE_GROUPS, SEGMENT_FILE_HOLDS };
#define SEGMENT_FILES 3U

struct segment_file {
    const char *name;
    const char *failure; /* the event that is logged if the file can't be written */
    /* Builds a further index from the segment's data and index files, in a job (building.c). NULL
     * for a snapshot of state at the segment's end, whose owner supplies the bytes. */
    enum err (*build)(struct disk *disk, const struct format_salt *salt);
    /* Makes lookups use the file that `build` has written. */
    void (*open)(struct index *index);
};
extern const struct segment_file segment_files[SEGMENT_FILES];

/* Both functions write a snapshot, take ownership of *bytes and leave it empty. The first starts a
 * job. The second blocks, and is for recovery. Both retry in a job after an error of the disk. */
void segment_file_submit(struct env *env, enum segment_file_kind kind, uint64_t segment,
                         struct buf *bytes);
void segment_file_write(struct env *env, enum segment_file_kind kind, uint64_t segment,
                        struct buf *bytes);
/* Like segment_file_submit, and then prunes older snapshots (log/snapshot.h). If *bytes is empty,
 * it only prunes. */
void segment_file_supersede(struct env *env, enum segment_file_kind kind, uint64_t segment,
                            struct buf *bytes);
void segment_file_warn(const struct env *env, enum segment_file_kind kind, uint64_t segment,
                       enum err err);
/* Schedules the retry of a job that has failed to write such a file, and warns as retry.h says. */
void segment_file_retry(struct env *env, enum segment_file_kind kind, struct job *job,
                        enum err err);

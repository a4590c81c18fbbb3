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

/* Both write a snapshot, take *bytes and leave it empty. The first one uses a job, the second is
 * for recovery. After a failure, both go on in a job that is retried. */
void segment_file_submit(struct env *env, enum segment_file_kind kind, uint64_t segment,
                         struct buf *bytes);
void segment_file_write(struct env *env, enum segment_file_kind kind, uint64_t segment,
                        struct buf *bytes);
/* Like segment_file_submit, and then removes needless older snapshots (log/snapshot.h). Without
 * bytes, it only removes. */
void segment_file_supersede(struct env *env, enum segment_file_kind kind, uint64_t segment,
                            struct buf *bytes);
void segment_file_warn(const struct env *env, enum segment_file_kind kind, uint64_t segment,
                       enum err err);
/* Passes the job of a segment's file to env_retry_job, and warns if that is due. */
void segment_file_retry(struct env *env, enum segment_file_kind kind, struct job *job,
                        enum err err);

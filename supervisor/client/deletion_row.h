/* A row of `sierradb deletions`: one stream of one event of `$deletions`, as a JSON object. Scripts
 * rely on its keys. Pure. */
#pragma once

#include <jansson.h>

#include "proto/messages.h"

/* An event of `$deletions` (proto/deletion.h). */
struct deletion_event {
    uint64_t partition, version, timestamp_ms;
    struct span payload, metadata;
};

/* Appends a row for each of its streams that `pattern` names or matches; NULL: for each. False: the
 * event can't be read. */
bool deletion_rows_add(json_t *rows, const struct deletion_event *event, const char *pattern);
/* Sets on_disk, waits_for and archive, by what the node knows of all replicas and the archive. */
void deletion_row_judge(json_t *row, const struct msg_cluster_reply *cluster,
                        uint64_t bucket_count);
/* "gone", "waits: node 2 is away"; of a trim, "-". */
void deletion_row_print_disk(const json_t *row, struct buf *out);
/* The command that does the same again. */
void deletion_row_print_command(const json_t *row, struct buf *out);

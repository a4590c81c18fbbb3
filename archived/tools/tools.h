/* The tasks of the command line (enum archive_task_kind). Each returns its exit status. */
#pragma once

#include "archived/tools/archive.h"

/* The storage or the disk has failed, so nothing is known against the archive. */
#define EXIT_NOT_RUN 2

/* Makes a directory that supervisor/backup/source.h reads as a backup, but without SHA256SUMS. It
 * resumes what an earlier run has left there. After EXIT_FAILURE, this run has added nothing that
 * is worth keeping; after EXIT_NOT_RUN, it may have. */
int unpack_run(struct archive *archive, const struct log *log);
int check_run(struct archive *archive);
int generations_list(struct archive *archive);
int generations_remove(struct archive *archive);
/* Writes an archive_survey record for each generation to descriptor 0, a file in memory. */
int survey_run(struct archive *archive);

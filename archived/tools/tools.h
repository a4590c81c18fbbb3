/* The tasks of the command line (enum archive_task_kind). Each returns its exit status. */
#pragma once

#include "archived/tools/archive.h"

/* The task couldn't be done, as when the storage or the disk fails. The archive may be intact. */
#define EXIT_NOT_RUN 2

/* Makes a directory that supervisor/backup/source.h reads as a backup, but without SHA256SUMS. It
 * resumes what an earlier run has left there. After EXIT_FAILURE, this run has added nothing that
 * is worth keeping; after EXIT_NOT_RUN, it may have. */
int unpack_run(struct archive *archive, const struct log *log);
/* Verifies a generation's objects. EXIT_FAILURE means that it has found a problem. */
int check_run(struct archive *archive);
int generations_list(struct archive *archive);
int generations_remove(struct archive *archive);
/* Writes an archive_survey record for each surveyed generation (survey.c) to descriptor 0, a file
 * in memory. */
int survey_run(struct archive *archive);

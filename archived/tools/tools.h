/* The tasks of the command line (enum archive_task_kind). Each returns its exit status. */
#pragma once

#include "archived/tools/archive.h"

/* Makes a directory that supervisor/backup/source.h reads as a backup, but without SHA256SUMS. */
int unpack_run(struct archive *archive, const struct log *log);
int check_run(struct archive *archive);
int generations_list(struct archive *archive);
int generations_remove(struct archive *archive);

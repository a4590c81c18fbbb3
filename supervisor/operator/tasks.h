/* The command line lets sierradb-archived do all that needs the archive's storage. */
#pragma once

#include "common/config.h"
#include "proto/archive.h"
#include "supervisor/operator/options.h"

/* Whether the text is an s3:// URL, or a directory that has generations or is one. */
bool tasks_is_archive(const char *text);
/* Makes URL or URL/GENERATION the configuration's archive. *ret_generation is GENERATION_NONE if
 * the text names none. Returns false after a message to stderr. */
bool tasks_set_url(struct config *config, const char *text, uint64_t *ret_generation);
/* Waits for the process, and returns its exit status. */
int tasks_run(const struct config *config, const struct msg_archive_task *task);
/* Like tasks_run, for a task that has a result, which replaces *result. */
int tasks_ask(const struct config *config, const struct msg_archive_task *task, struct buf *result);
/* Describes the store of the node's directory in `task`, and returns its generation, or
 * GENERATION_NONE if `dir` has no store. */
uint64_t tasks_read_generation(const char *dir, struct msg_archive_task *task);
/* Runs the task with the command's configuration, and returns the command's exit status. A NULL
 * `url` means that configuration's archive. */
int tasks_run_command(const struct options *options, const char *url, struct msg_archive_task task);

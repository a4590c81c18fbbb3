/* Completes a split on the disk: once meta.json has switched to the children, their directory
 * replaces that of the parents. The steps and their order are in split_rules.h. */
#pragma once

#include "supervisor/node/meta.h"

/* Takes the steps that remain, if any. It needs the directory's lock, and no process may run.
 * ERR_IO: *error says which step failed, and the next call goes on from there. */
enum err swap_complete(struct meta *meta, struct buf *error);
/* Checks that a command may read the logs. Returns ERR_AGAIN if DIR/buckets isn't yet the store
 * that meta.json describes; *error then says what to do. */
enum err swap_check_complete(const struct meta *meta, struct buf *error);
/* Durably removes the retired parents, and DIR/previous unless somebody else has files there. */
enum err swap_remove_parents(const char *dir, struct buf *error);
/* The bucket count in meta.json as it is now; 0: the file can't be read. If that has risen while a
 * command was reading the logs, the command may have read a mixture of parents and children. */
uint32_t swap_read_count(const char *dir);

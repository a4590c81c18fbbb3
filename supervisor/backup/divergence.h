/* Detects backups of one store that have diverged. Two restores of one backup keep its cluster id,
 * terms and indexes, and then go separate ways, so their backups must not be mixed. */
#pragma once

#include "supervisor/backup/source.h"

/* Returns true unless some pair of the backups has diverged, or can't be compared. A message went
 * to stderr then. */
bool divergence_rule_out(const struct source *sources, size_t count);
/* Returns true if the backup in `later_dir` is known to have every entry of the one in
 * `earlier_dir`. */
bool divergence_continues(const char *later_dir, const char *earlier_dir);

/* Whether two backups of one store are of the same history. Restores of one backup keep its cluster
 * id, terms and indexes, and then go separate ways. */
#pragma once

#include "supervisor/backup/source.h"

/* Each pair of them is. False: a message went to stderr. */
bool divergence_rule_out(const struct source *sources, size_t count);

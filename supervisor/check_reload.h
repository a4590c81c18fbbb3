/* The part of --check-config that only the trial of a reload (supervisor/node/reload.c) runs. */
#pragma once

#include "common/config.h"

/* Returns true outside a trial, or if this program can take the running node's place. Otherwise a
 * message went to stderr. Call it after check_files, which completes `config` from the data. */
bool check_reload(struct config *config);

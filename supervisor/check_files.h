/* Checks the files that a node would read at its start, for --check-config. It uses the node's own
 * code and changes nothing, so the node may be running. */
#pragma once

#include "common/config.h"

/* Checks the users file and the data directory; secrets and the certificate are checked when the
 * configuration is loaded. Prints errors and warnings to stderr, and completes `config` from
 * meta.json. Returns false if a node wouldn't start, or would let nobody in or back nothing up
 * because of an error in a file. */
bool check_files(struct config *config);

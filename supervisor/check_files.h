/* For --check-config: the files that a node would read at its start, judged by the code that the
 * node uses. It changes nothing, so the node may be running. */
#pragma once

#include "common/config.h"

/* The users file and the data directory; secrets and the certificate are checked when the
 * configuration is loaded. Prints errors and warnings to stderr. False: a node would not start, or
 * would let nobody in for an error in a file. config: completed from meta.json. */
bool check_files(struct config *config);

/* The commands in the order of `commands`, then their subcommands, as permissions know them. It
 * needs nothing else of netd, so that --check-config can read a users file. */
#pragma once

#include "netd/users/acts.h"

extern const struct acts command_acts;

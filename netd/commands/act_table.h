/* The table of all that a user's rules can allow or deny: the commands in the order of `commands`,
 * and then their subcommands. It needs nothing else of netd, so that --check-config can read a
 * users file. */
#pragma once

#include "netd/users/acts.h"

extern const struct acts command_acts;

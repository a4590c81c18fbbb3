/* Commands that do the same under another name. Rules that were written for Redis deny one and
 * leave the other allowed: `+@stream -xadd` can still EAPPEND. Rules mean what they say, so this
 * only warns, and not of a command that a rule allows by its name. Pure. */
#pragma once

#include "netd/users/users.h"

/* Further warnings are only counted, in a last line. */
#define EQUIVALENT_COMMANDS_WARNINGS_MAX 20u

/* Appends one line, ended by \n, for each user and each thing that the user can still do. */
void equivalent_commands_print_warnings(const struct users *users, const struct acts *acts,
                                        struct buf *out);

/* Warns of ACL rules that deny a command, but allow another that does the same. Rules written for
 * Redis do that: `+@stream -xadd` can still EAPPEND. The rules keep their meaning, and a command
 * that a rule allows by its name gets no warning. Pure. */
#pragma once

#include "netd/users/users.h"

/* Further warnings are only counted, in a last line. */
#define EQUIVALENT_COMMANDS_WARNINGS_MAX 20u

/* Appends one line, ended by \n, for each user and each thing that the user can still do. */
void equivalent_commands_print_warnings(const struct users *users, const struct acts *acts,
                                        struct buf *out);

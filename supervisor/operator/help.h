/* Help texts. */
#pragma once

#include "supervisor/operator/commands.h"

/* Of a command; NULL: of the whole command line. */
void help_print(const struct operator_command *command);
/* All configuration keys. */
void help_print_config(void);

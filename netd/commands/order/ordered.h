/* Commands that read in the global order: the keys $all, $ce-NAME, $et-NAME and $tag-TAG. */
#pragma once

#include "netd/commands/args/order.h"
#include "netd/commands/command.h"

/* Whether the command reads one of these keys, which a transaction can't. `args` follow its
 * name. */
bool ordered_is_asked(const struct command *command, struct args args);

/* The handlers below expect such a key as the next argument. For XREAD it must be the only key. */
enum handled ordered_xrange(struct request *request, struct args *args, bool reverse);
enum handled ordered_xread(struct request *request, struct args *args,
                           const struct xread_args *xread);
enum handled ordered_escan(struct request *request, struct args *args);

/* Commands that read in the order of all events: the keys $all, $ce-NAME, $et-NAME and $tag-TAG. */
#pragma once

#include "netd/commands/args/order.h"
#include "netd/commands/command.h"

/* Switches positions on for a read of this key, which all nodes must understand. HANDLED_LATER:
 * they are on. */
enum handled ordered_admit(struct request *request, const struct key *key);
/* Switches positions on if events written in this form show them. */
enum handled ordered_admit_form(struct request *request, const struct event_form *form);
/* Whether the command reads such a key, which a transaction can't. `args` follow its name. */
bool ordered_is_asked(const struct command *command, struct args args);

/* These handlers expect such a key as the next argument. For XREAD it must be the only key. */
enum handled ordered_xrange(struct request *request, struct args *args, bool reverse);
enum handled ordered_xread(struct request *request, struct args *args,
                           const struct xread_args *xread);
enum handled ordered_escan(struct request *request, struct args *args);

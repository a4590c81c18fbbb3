/* Commands that read in the global order: the keys $all, $ce-NAME, $et-NAME and $tag-TAG. That
 * order needs positions, which the first such read switches on by raising the data format. */
#pragma once

#include "netd/commands/args/order.h"
#include "netd/commands/command.h"

/* Switches positions on for a read of this key, which all nodes must understand. Returns
 * HANDLED_LATER if the read may go on. Otherwise the request is refused or stalled, and its handler
 * must return the result. */
enum handled ordered_admit(struct request *request, const struct key *key);
/* Like ordered_admit, if replies in this form show positions. Inside EXEC it switches nothing
 * on. */
enum handled ordered_admit_form(struct request *request, const struct event_form *form);
/* Whether the command reads one of these keys, which a transaction can't. `args` follow its
 * name. */
bool ordered_is_asked(const struct command *command, struct args args);

/* The handlers below expect such a key as the next argument. For XREAD it must be the only key. */
enum handled ordered_xrange(struct request *request, struct args *args, bool reverse);
enum handled ordered_xread(struct request *request, struct args *args,
                           const struct xread_args *xread);
enum handled ordered_escan(struct request *request, struct args *args);

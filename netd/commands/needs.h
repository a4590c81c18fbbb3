/* Checks what a command needs beyond its own permission and access to its keys: the NEEDS rows of
 * commands.def. The module is pure.
 *
 * `args` are the arguments behind the command's name. *denied gets what enum permission says. */
#pragma once

#include "netd/commands/command.h"

/* The command has the flag COMMAND_NEEDS_MORE. */
enum permission needs_ask(const struct user *user, const struct command *command, struct args *args,
                          uint32_t partition_count, struct buf *denied);

/* deletion.streams also binds clients that have no user, so the handlers check that setting
 * themselves, and XADD's right to trim with it. This tells ACL DRYRUN what they would find. */
enum permission needs_ask_deletion(const struct user *user, const struct command *command,
                                   struct args *args, const struct config *config,
                                   struct buf *denied);

/* The user's rules allow the command of this name. */
bool needs_may_run(const struct user *user, const char *command);

/* The next three say why a deletion is refused, for the handlers and for ACL DRYRUN alike. */
void needs_print_undeletable(struct span stream, struct buf *out);
void needs_print_untrimmable(struct buf *out);
/* `other` is the command that the user lacks. */
void needs_print_other_command(const struct command *command, const char *other, struct buf *out);

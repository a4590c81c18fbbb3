/* Who may ask webd at all. netd takes all browsers for programs on this machine, because webd is
 * one: so webd itself must keep others out where no password is asked. */
#pragma once

#include "common/config.h"

/* own_machine: the browser runs on this machine. host: the request's header, or NULL.
 * With a password or users everybody may ask, and the login decides about the rest. Without them,
 * only who is near may. */
bool gate_admits(const struct config *config, bool own_machine, const char *host);
/* One of this machine's browsers, under a name that no stranger can own: a stranger's name may
 * point to 127.0.0.1, and a page from there would read everything. */
bool gate_is_near(const struct config *config, bool own_machine, const char *host);
/* A browser may send this command. With users, none that changes who it is: netd would take it for
 * one of this machine, which may need no password. */
bool gate_takes(const struct config *config, const char *command);

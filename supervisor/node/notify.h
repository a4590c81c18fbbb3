/* Tells a service manager the state of the node, with the protocol of sd_notify(3). */
#pragma once

#include "common/log.h"

/* Sends one datagram to the socket in $NOTIFY_SOCKET, if that is set. A failure is logged. */
void notify_manager(const struct log *log, const char *state);

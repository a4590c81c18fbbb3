/* Connects a command to the control socket, and explains to the operator why it can't. */
#pragma once

#include "proto/client/control.h"

/* ERR_DOWN: no node runs on this configuration's directory; a message went to stderr. */
enum err control_client_open(const struct config *config,
                             struct control_client **ret_client);
/* For a caller that waits for a node to start: while none listens, this returns ERR_AGAIN without a
 * message. Each request fails after answer_ms_max. */
enum err control_client_probe(const struct config *config, unsigned answer_ms_max,
                              struct control_client **ret_client);

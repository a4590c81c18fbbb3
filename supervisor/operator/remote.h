/* Logs the command line in to a node on another machine, as --connect, --user, --password-file,
 * --tls and --cacert say. */
#pragma once

#include "proto/resp_client.h"
#include "supervisor/operator/options.h"

/* Initialises `config`, and sets its network.password from --password-file, or else from
 * REDISCLI_AUTH, if either is given. Returns false after a message to stderr. */
bool remote_find_password(const struct options *options, struct config *config);
/* Connects, and sends HELLO. *ret_hello is valid until the client's next reply. If a password is
 * needed and none is set, asks for it at the terminal. *why explains any error. ERR_DOWN: a retry
 * may succeed. A refused login gives ERR_INVALID. */
enum err remote_log_in(const struct options *options, struct config *config, unsigned step_ms_max,
                       struct resp_client *client, struct span *ret_hello, struct buf *why);

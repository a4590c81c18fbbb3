/* A login at a node on another machine, as --connect, --user, --password-file, --tls and --cacert
 * say. */
#pragma once

#include "proto/resp_client.h"
#include "supervisor/operator/options.h"

/* Fills in config->network.password from the file or the environment, where either gives one.
 * False: a message went to stderr. */
bool remote_find_password(const struct options *options, struct config *config);
/* Connects, and says HELLO: the reply is valid until the next one. Without a password, but with a
 * terminal, it asks for one if the node wants it. ERR_DOWN: it may work later; *why says what went
 * wrong, for any error. */
enum err remote_log_in(const struct options *options, struct config *config, unsigned step_ms_max,
                       struct resp_client *client, struct span *ret_hello,
                       struct buf *why) MUST_CHECK;

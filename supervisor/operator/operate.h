/* The operator's commands on a running node. Each returns the process's exit status. */
#pragma once

#include "supervisor/operator/control_client.h"
#include "supervisor/operator/options.h"

/* Prints the figures for monitoring. */
int operate_metrics(const struct options *options);
/* words: restart bucket N, or restart netd. Waits until the process is ready again. */
int operate_restart(const struct options *options);
/* Waits until the node has refused its new settings and programs, or runs with them. */
int operate_reload(const struct options *options);
/* Waits until the node has ended. */
int operate_stop(const struct options *options);

/* Finds the node that the options mean. False: a message went to stderr. Else the caller releases
 * both. */
bool operate_open(const struct options *options, struct config *ret_config,
                  struct control_client **ret_client);

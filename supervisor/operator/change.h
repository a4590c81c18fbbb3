/* The operator's commands that change the list of nodes. Each returns the process's exit status. */
#pragma once

#include "supervisor/operator/options.h"

/* words: cluster add. Prints how to start the next node. */
int change_add(const struct options *options);
/* words: cluster remove INDEX. Waits until that node holds nothing. */
int change_remove(const struct options *options);
/* words: cluster keep INDEX. */
int change_keep(const struct options *options);
/* words: cluster autoreplace. */
int change_autoreplace(const struct options *options);
/* words: cluster rebalance. */
int change_rebalance(const struct options *options);

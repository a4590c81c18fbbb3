/* Chains: pipelines of EAPPENDs that stop at their first failure, for imports.
 *
 * A client numbers the appends of a chain, its *links*, from 0. netd takes a link only if it has
 * sent the one before it to a bucket, so its own refusal stops the whole chain. A bucket stores a
 * link only if it has stored the chain's previous link to that bucket
 * (bucketd/core/events/order.h). Both count successes, not failures: whatever is refused, lost or
 * forgotten stops the chain. A link that is stopped so gets -SKIPPED. */
#pragma once

#include "netd/commands/command.h"

/* Makes the request this link of its connection's chain. HANDLED_PASSED: it is the next one. */
enum handled chain_take(struct request *request, const struct chain_link *link, struct buf *error);
/* Counts the link as sent to this bucket, and returns its guard, which lies in the request. */
struct span chain_send(struct request *request, uint32_t bucket);
/* Writes the error of a link whose guard has failed, or isn't known to its leader. Otherwise it
 * returns false. */
bool chain_write_refusal(struct request *request, const struct msg_fail_reply *failure);

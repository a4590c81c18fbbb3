/* Names of values in messages, as clients and operators read them. "unknown" where there is none.
 */
#pragma once

#include <stdint.h>

const char *view_state_name(uint64_t state);   /* enum view_state: "ok", ... */
const char *view_role_name(uint64_t role);     /* of a replica: "follower", "candidate", "leader" */
const char *view_health_name(uint64_t health); /* enum node_health: "healthy", ... */
const char *view_process_name(uint64_t state); /* enum bucket_state: "starting", ... */
const char *split_phase_name(uint64_t phase);  /* enum split_phase: "open", ... */

/* What a replica tells operators and tests about itself. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* What a replica says of its log, and others of it: in ticks. */
enum log_health { HEALTH_WHOLE, HEALTH_DAMAGED, HEALTH_GIVEN_UP /* it asks to be let go */ };
enum log_verdict {
    JUDGED_FINE,
    JUDGED_OLD_COPY,  /* the disk has held more before */
    JUDGED_DISMISSED, /* the group does without this log: it may be set aside */
    JUDGED_UNWANTED,  /* the node has no vote and isn't wanted: it should ask to be let go */
};

enum replica_role { ROLE_FOLLOWER, ROLE_CANDIDATE, ROLE_LEADER };
struct replica_state {
    enum replica_role role;
    uint64_t term, voted_for; /* node + 1; as written, perhaps not durable yet */
    uint32_t leader;          /* node + 1; 0: none known in this term */
    uint64_t last_idx, last_term, last_chain, durable_idx, commit_idx, verified_idx;
    bool settled;      /* leads, and an entry of its term is committed */
    bool ready;        /* may answer reads */
    bool stale;        /* answers them without a quorum in sight */
    bool damaged;      /* the end of its log: nothing is appended */
    bool holed;        /* an older part of it, as far as is known */
    bool voter;        /* of the configuration in force, on this disk */
    bool full;         /* its disk has no room for more entries */
    bool feeds;        /* leads, and a replica without a vote needs entries from the files */
    bool leaving;      /* it isn't wanted, and has asked to be let go */
    uint32_t rivalry;  /* enum rivalry in proto/messages.h */
    uint32_t stall;    /* enum stall, too */
    uint32_t handicap; /* enum handicap, too */
    uint32_t voters;   /* of the configuration in force */
    uint32_t step;     /* of a split, at the end of its log */
    uint64_t disk_id;
    /* These are as in the message replica_state. */
    uint64_t erased_idx, erasing_ms, divided_idx, heritage_idx, age_delay_s;
    uint64_t bytes; /* written to its log, without the space that is prepared ahead */
    uint64_t lag;   /* committed entries that it hasn't committed yet */
};

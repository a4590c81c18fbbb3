/* Finds how far the newest segment is intact while a node may be writing to it. */
#pragma once

#include "bucketd/core/log/log.h"

struct whole_end {
    bool sealed;  /* it isn't written any more */
    uint64_t end; /* the end of the last intact batch */
    bool damaged; /* what follows is corrupt, not a write in progress */
};

/* Waits a second if an unfinished write follows. The errors are those of wal_pass_open. */
enum err whole_end_find(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct whole_end *ret) MUST_CHECK;

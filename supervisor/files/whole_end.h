/* How far the newest segment is whole while a node writes to it. */
#pragma once

#include "bucketd/core/log/log.h"

struct whole_end {
    bool sealed;  /* it isn't written any more */
    uint64_t end; /* of the last whole batch */
    bool damaged; /* what follows is none that is on its way to the disk */
};

/* Waits a second where something unfinished follows. The errors of wal_pass_open. */
enum err whole_end_find(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct whole_end *ret) MUST_CHECK;

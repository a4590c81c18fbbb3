/* Writes a corrupt log anew as an intact one (`sierradb restore --accept-loss`).
 *
 *   an intact event   keeps its id, version, sequence and position. So does a lost one whose record
 *                     was found (lost_events.h)
 *   any other event   becomes a placeholder without content, as an erased event is, with a new id.
 *                     If its stream is unknown, it goes to a new one, `$lost-` and a random suffix
 *   trims             are repeated by the next event that knows of them
 *   consumer groups   are as lost_groups.h says
 *   a prepare         whose end is lost ends at the next checkpoint without open prepares. Until
 *                     then it stays open, and the node asks for its outcome
 *
 * So versions and sequences have no gaps, and nothing downstream needs to know of the loss. No
 * entry gets a lower idx than it had, because the receipts of erasures name it. */
#pragma once

#include "supervisor/backup/lost_events.h"
#include "supervisor/backup/prefix.h"

struct refill_result {
    uint64_t segments;
    struct log_end end;
    uint64_t intact_position; /* No transaction with an event up to here lacks one. */
    uint64_t recovered;       /* These lost events were found. */
    uint64_t placeholders;    /* These weren't, */
    uint64_t streamless;      /* and of so many of them, not even the stream is known. */
    uint64_t deletions;       /* So many of them were in `$deletions`. */
    char stream[16]; /* The streamless ones are there. An earlier loss has had another one. */
    bool groups_are_behind;
};

/* `to` is a bucket's directory without a log. Returns ERR_INVALID if the remnants contradict each
 * other, ERR_FULL or ERR_IO. The memory is that of `sierradb verify`. */
enum err refill_write(const struct lost_events *lost, struct disk *to,
                      struct refill_result *ret_result) MUST_CHECK;

/* Rewrites a corrupt log as an intact one (`sierradb restore --accept-loss`).
 *
 * - An intact event keeps its id, version, sequence and position. So does a lost one whose record
 *   was found (lost_events.h).
 * - Any other event becomes a placeholder without content, like an erased event, with a new id. If
 *   its stream is unknown, it goes to a new one, named `$lost-` and a random suffix.
 * - A lost trim is repeated by the next event that knows of it.
 * - Consumer groups are as lost_groups.h says.
 * - A prepare whose settlement is lost ends at the next event with a key of its parts, or at the
 *   next checkpoint without open prepares. Otherwise it stays open, and the node asks for its
 *   outcome.
 *
 * So versions and sequences have no gaps, and nothing downstream needs to know of the loss. No
 * entry gets a lower idx than it had, because the receipts of erasures name it. */
#pragma once

#include "supervisor/backup/loss.h"
#include "supervisor/backup/lost_events.h"
#include "supervisor/backup/prefix.h"

struct refill_result {
    uint64_t segments;
    struct log_end end;
    uint64_t recovered;    /* the lost events that were found */
    uint64_t placeholders; /* the lost events that weren't found */
    uint64_t streamless;   /* the placeholders whose stream is unknown */
    uint64_t deletions;    /* the placeholders in `$deletions` */
    char stream[16];       /* the streamless ones' stream, which is new for each loss */
    bool groups_are_behind;
};

/* `to` is a bucket's directory without a log. Describes the gaps in *loss, which begins zeroed, and
 * appends a struct partial_broken to `broken` for each recovered event of a transaction that has
 * lost others. Returns ERR_INVALID if the remnants contradict each other, ERR_FULL or ERR_IO. The
 * memory is that of `sierradb verify`. */
enum err refill_write(const struct lost_events *lost, struct disk *to, struct loss *loss,
                      struct buf *broken, struct refill_result *ret_result);

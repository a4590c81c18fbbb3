/* `restore --accept-loss`: turns one bucket's corrupt log into an intact one, and tells the
 * operator what the loss means. It only reads the backup, and writes a new log:
 *
 * 1. lost_events_find lists the missing sequences, and looks for their events elsewhere.
 * 2. lost_names_deduce works out the streams and versions of as many others as it can.
 * 3. refill_write copies the intact entries, and fills each gap with the found event, or with a
 *    placeholder that reads as erased.
 *
 * Each kind of loss that can mislead a client gets a warning. If the remains contradict each other,
 * the restore fails rather than guess. */
#include <inttypes.h>
#include <stdio.h>

#include "bucketd/disk_posix.h"
#include "bucketd/readonly/disk_read.h"
#include "common/layout.h"
#include "supervisor/backup/copy.h"
#include "supervisor/backup/refill.h"
#include "supervisor/backup/restoring.h"

static enum err refill(struct restore *restore, const struct remnants *remnants, struct disk *to,
                       struct refill_result *ret_result);
static void tell(struct restore *restore, uint32_t bucket, const struct refill_result *result);

bool accept_loss(struct restore *restore, const char *dir, const struct wal_config *wal)
{
    struct choice *choice = &restore->buckets[wal->bucket];
    const struct layout_path from = layout_bucket(choice->source->store.dir, wal->bucket);
    struct disk *to = tree_make(dir) ? disk_posix_open(dir, &restore->log) : NULL;
    if (to == NULL)
        return false;
    const struct remnants remnants = {disk_read_open(from.text), wal, choice->segments};
    struct refill_result result;
    const enum err err = refill(restore, &remnants, to, &result);
    disk_posix_close(to);
    if (!disk_read_finish(remnants.disk))
        return false;
    if (err == ERR_INVALID)
        fprintf(stderr,
                "sierradb: %s: what is left of the log contradicts itself. To give up all its "
                "events after the first corruption, restore with --truncate %" PRIu32 "\n",
                from.text, wal->bucket);
    else if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: %s\n", dir, err_text(err));
    if (err != ERR_OK)
        return false;
    tell(restore, wal->bucket, &result);
    struct loss *loss = &restore->losses[wal->bucket];
    loss->lacks_end =
        copy_is_corrupt(buf_span(&choice->source->store.sums), wal->bucket, choice->segments - 1);
    if (result.placeholders > 0 || loss->lacks_end)
        restore->intact_position = min_u64(restore->intact_position, loss->intact_position);
    choice->segments = result.segments;
    choice->idx = result.end.last.idx;
    choice->events = result.end.events;
    choice->corrupt = false;
    return true;
}

static enum err refill(struct restore *restore, const struct remnants *remnants, struct disk *to,
                       struct refill_result *ret_result)
{
    struct lost_events lost;
    enum err err = lost_events_find(&lost, remnants);
    if (err == ERR_OK)
        err = lost_names_deduce(&lost);
    if (err == ERR_OK)
        err = refill_write(&lost, to, &restore->losses[remnants->config->bucket], &restore->broken,
                           ret_result);
    lost_events_release(&lost);
    return err;
}

static void tell(struct restore *restore, uint32_t bucket, const struct refill_result *result)
{
    result_warn(restore,
                "bucket %u is intact again. Events recovered from corrupt segments and sorted "
                "runs: %" PRIu64 ". Events lost: %" PRIu64 "%s",
                bucket, result->recovered, result->placeholders,
                result->placeholders == 0
                    ? ""
                    : ". They read as " ERASED_NAME ", and keep their versions and sequences. "
                      "Their ids and tags are gone, so a retry of one is stored again, and no "
                      "condition sees them");
    if (result->placeholders > 0)
        result_warn(restore,
                    "bucket %u: a lost schedule never fires, and a group may have acknowledged "
                    "work whose result is lost. A lost event that was pending or parked stays so",
                    bucket);
    if (result->streamless > 0)
        result_warn(restore,
                    "bucket %u: nothing tells the streams of %" PRIu64
                    " lost events, which are now in %s"
                    ". A stream that ended with such events reuses their versions, and one that "
                    "had no others reads as new",
                    bucket, result->streamless, result->stream);
    if (result->streamless > 0 || result->deletions > 0)
        result_warn(restore,
                    "bucket %u: deletions %s among the lost events, so erased or trimmed content "
                    "may be readable again. Repeat the erasures and XCFGSET commands of that time",
                    bucket, result->deletions > 0 ? "are" : "may be");
    if (result->groups_are_behind)
        result_warn(restore,
                    "bucket %u: its consumer groups are as they were before the loss, and deliver "
                    "later events again. Repeat the XGROUP commands of that time",
                    bucket);
}

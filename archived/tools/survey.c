/* Tells `sierradb archive restore` who may still run the store in an archive: which members it
 * records, and whether somebody writes to it. supervisor/backup/members.c judges the result.
 *
 * For each generation that is surveyed, a record has its members, the age of its newest object, and
 * a hash of all names, which changes when somebody writes. The survey begins at the generation that
 * has the list of members for the requested one, or for the newest. With `with_later`, it covers
 * all later ones too, and then the earlier ones, since a drill's generation may be newer than that
 * of the running store. */
#include <unistd.h>
#include <xxhash.h>

#include "archived/storage/members.h"
#include "archived/tools/tools.h"
#include "common/clock.h"

static bool survey_generation(struct archive *archive, uint64_t generation, struct buf *out);

int survey_run(struct archive *archive)
{
    const struct msg_archive_task *task = archive->task;
    struct buf found = {0};
    struct buf out = {0};
    bool is_done =
        storage_read_generations(archive->storage, &found) == ERR_OK || archive_fail(archive);
    const uint64_t *all = BUF_ITEMS(uint64_t, &found);
    const size_t count = BUF_COUNT(uint64_t, &found);
    uint64_t first = task->generation;
    if (is_done && count > 0)
        is_done = members_find_generation(archive->storage,
                                          first != GENERATION_NONE ? first : all[count - 1],
                                          &first) == ERR_OK ||
                  archive_fail(archive);
    for (size_t i = 0; i < count && is_done; i++) {
        if (all[i] == first || (all[i] > first && task->with_later != 0))
            is_done = survey_generation(archive, all[i], &out);
    }
    for (size_t i = 0; i < count && all[i] < first && task->with_later != 0 && is_done; i++)
        is_done = survey_generation(archive, all[i], &out);
    is_done =
        is_done && (out.len == 0 || write(STDIN_FILENO, out.ptr, out.len) == (ssize_t)out.len);
    buf_release(&out);
    buf_release(&found);
    return is_done ? EXIT_SUCCESS : EXIT_NOT_RUN;
}

static bool survey_generation(struct archive *archive, uint64_t generation, struct buf *out)
{
    struct members_folder folder = {0};
    struct buf members = {0};
    struct rec_archive_survey survey = {.generation = generation, .idle_ms = UINT64_MAX};
    archive_forget(archive);
    archive->generation = generation;
    const bool is_read =
        archive_list(archive) &&
        (members_read(archive->storage, generation, &folder) == ERR_OK || archive_fail(archive));
    const int64_t now_ms = (int64_t)clock_monotonic_ms();
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        for (size_t i = 0; i < listing_count(&archive->listings[bucket]); i++) {
            const struct listed *object = listing_at(&archive->listings[bucket], i);
            const int64_t age_ms = now_ms - object->stored_ms;
            survey.idle_ms = min_u64(survey.idle_ms, age_ms > 0 ? (uint64_t)age_ms : 0);
            survey.fingerprint += XXH3_64bits_withSeed(&object->name, sizeof object->name, bucket);
        }
    }
    members_pack(&folder.merged, &members);
    survey.members = buf_span(&members);
    survey.problem = span_str(folder.problem);
    rec_pack_archive_survey(out, &survey);
    buf_release(&members);
    members_folder_release(&folder);
    return is_read;
}

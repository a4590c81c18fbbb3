/* Checks all pages of the files that are derived from one sealed segment: its index, its index of
 * event types, the summary of its range of segments, and its snapshots. */
#include "bucketd/core/index/audit.h"

#include <inttypes.h>

#include "bucketd/core/index/file.h"
#include "bucketd/core/index/origin.h"
#include "bucketd/core/log/snapshot.h"

static bool has_bad_page(struct disk *disk, enum index_kind kind, const char *path,
                         const struct format_salt *salt);
static void audit_snapshot(struct disk *disk, const struct format_salt *salt,
                           enum segment_file_kind file, uint64_t magic);

struct audit audit_segment(struct disk *disk, const struct format_salt *salt, uint64_t disk_id)
{
    char dir[32], names_path[INDEX_PATH_LEN_MAX], summary_path[INDEX_SUMMARY_PATH];
    struct audit found = {0};
    struct index *index = NULL;
    struct index_names names;
    enum err err = index_open(disk, wal_segment_dir(salt->segment, dir), salt, &index);
    if (err == ERR_OK)
        err = index_check_all(index);
    found.index = err == ERR_CORRUPT;
    index_file_path(salt->segment, INDEX_NAMES_FILE, names_path);
    found.names = err == ERR_OK && (index_list_names(index, &names) == ERR_CORRUPT ||
                                    has_bad_page(disk, INDEX_NAMES, names_path, salt));
    index_free(index);
    index_summary_path(salt->segment, disk_id, summary_path);
    found.summary = salt->segment % INDEX_SUMMARY_SEGMENTS == 0 &&
                    has_bad_page(disk, INDEX_SUMMARY, summary_path, salt);
    if (found.summary) {
        const enum err removed = disk->ops->unlink(disk, summary_path);
        (void)removed; /* The disk has logged it, and the next audit tries again. */
    }
    audit_snapshot(disk, salt, SEGMENT_FILE_GROUPS, GROUPS_MAGIC);
    audit_snapshot(disk, salt, SEGMENT_FILE_HOLDS, HOLDS_MAGIC);
    return found;
}

static bool has_bad_page(struct disk *disk, enum index_kind kind, const char *path,
                         const struct format_salt *salt)
{
    struct index_file file;
    const enum err err = index_file_open(&file, kind, disk, path, salt);
    if (err != ERR_OK)
        return err == ERR_CORRUPT;
    const uint64_t len = file.layout.page_crcs - INDEX_PAGE;
    const bool is_bad = len > 0 && index_file_at(&file, INDEX_PAGE, len) == NULL;
    index_file_release(&file);
    return is_bad;
}

static bool accept_any(void *, const struct snapshot_header *, struct span)
{
    return true;
}

static void audit_snapshot(struct disk *disk, const struct format_salt *salt,
                           enum segment_file_kind file, uint64_t magic)
{
    const struct snapshot_kind kind = {segment_files[file].name, magic, INT32_MAX};
    struct segment_footer footer;
    struct wal_point end = {0};
    char dir[32];
    const enum err err = snapshot_read(disk, salt, &kind, accept_any, NULL, &end);
    const bool is_foreign =
        err == ERR_OK &&
        origin_read_footer(disk, wal_segment_dir(salt->segment, dir), salt, &footer) == ERR_OK &&
        footer.last_chain != end.chain;
    if (err == ERR_CORRUPT || is_foreign)
        snapshot_remove(disk, kind.name, salt->segment);
}

/* An index that is in memory has been rebuilt meanwhile, and gets new files anyway. */
void audit_apply(struct segments *segments, uint64_t number, struct audit found)
{
    uint32_t i = 0;
    if (found.summary) {
        log_warn(segments->config.env->log, "summary.damaged", "summary=%" PRIu64,
                 number / INDEX_SUMMARY_SEGMENTS);
        summaries_remake(segments, number);
    }
    if (!segments_find_part(segments, number, &i))
        return;
    struct segment *segment = &segments->list[i];
    if (segment->index != NULL && !index_in_files(segment->index))
        return;
    if (found.names)
        building_want(segments, segment, SEGMENT_FILE_NAMES);
    if (found.index) {
        const enum err err = segments_rebuild(segments, i, &i);
        (void)err; /* The error is logged, and the next lookup tries again. */
    }
}

/* Recovers the list of a bucket's sorted runs from their directory, and sweeps all other files of
 * runs away. A run must not keep content that its segments have lost, which a file's `stamp` and
 * `families` reveal (format.h).
 *
 * There is no manifest. A start takes these steps:
 *   1. It opens each file, and keeps those that provably belong to this log.
 *   2. It joins files of one run whose hashes follow each other into pieces.
 *   3. From segment 0 on, it takes the widest piece that has all hashes. If a wider one begins at
 *      hash 0 but doesn't end, that is the output of an unfinished merge. Its inputs then need only
 *      the hashes that it lacks, and the merge goes on where it was.
 *   4. It stops at the first gap. All that it hasn't taken is left over, for the sweep.
 *   5. Once all segments are checked, it drops the runs whose segments have another family. */
#include "bucketd/core/runs/runs.h"

#include "bucketd/core/deletion/erased.h"

struct found {
    struct runs *runs;
    bool are_wanted, has_copies;
    size_t names;      /* the number of runs' files in the directory */
    struct buf pieces; /* Each is a struct run with files that follow each other. */
};

/* The hashes that a piece must have, and how far it may reach. */
struct need {
    uint64_t from, to_max;
    uint64_t hash_from;
    bool is_complete; /* The piece must reach the last hash. */
};

static void on_name(void *ctx, const char *name);
static bool has_stamp(const struct runs *runs, const struct run_header *header);
static bool fits(const struct found *found, const struct run_file *file);
static bool has_chain(const struct segments *segments, const struct run_header *header);
static bool sum_families(struct segments *segments, const struct run *run, uint32_t *ret_sum);
static void take_chain(struct found *found);
static struct run *find_widest(const struct found *found, struct need need);

/* Runs without copies of events have no content to guard. */
bool runs_open(struct runs *runs, bool are_wanted, bool has_copies)
{
    struct disk *disk = runs->segments->config.env->disk;
    struct found found = {.runs = runs, .are_wanted = are_wanted, .has_copies = has_copies};
    const struct wal *wal = runs->segments->config.wal;
    struct erased erased = {0};
    (void)erased_read(disk, wal_settings(wal), wal_disk_id(wal), &erased);
    runs->stamp = erased.stamp;
    erased_clear(&erased);
    const enum err err = disk->ops->list(disk, RUNS_DIR, on_name, &found);
    take_chain(&found);
    if (runs->segments->unchecked == 0) {
        runs_check_families(runs);
        runs_drop_void(runs);
    }
    for (size_t i = 0; i < BUF_COUNT(struct run, &found.pieces); i++)
        runs_release_run(runs, BUF_ITEMS(struct run, &found.pieces) + i);
    buf_release(&found.pieces);
    size_t taken = 0;
    for (uint32_t i = 0; i < runs_any_count(runs); i++)
        taken += run_file_count(runs_any(runs, i));
    return (err != ERR_OK && err != ERR_NOTFOUND) || taken < found.names;
}

/* Names ascend, so the files of a run come together and in their order. */
static void on_name(void *ctx, const char *name)
{
    struct found *found = ctx;
    struct env *env = found->runs->segments->config.env;
    struct run_file *file = NULL;
    char path[RUN_PATH_LEN];
    found->names += run_file_is_name(name);
    if (!found->are_wanted || !run_file_path_of_name(name, path))
        return;
    const enum err err = run_file_open(env->disk, path, &file);
    if (err != ERR_OK) {
        log_warn(env->log, "run.damaged", "file=%s error=%s effect=\"built anew\"", path,
                 err_name(err));
        found->runs->damaged++;
        return;
    }
    const bool is_outdated = !has_stamp(found->runs, &file->header);
    if (is_outdated)
        run_log_outdated(found->runs, file->header.id.from, file->header.id.to);
    if (is_outdated || !fits(found, file)) {
        run_file_free(file);
        return;
    }
    const struct run_header *header = &file->header;
    const size_t count = BUF_COUNT(struct run, &found->pieces);
    struct run *last = count > 0 ? BUF_ITEMS(struct run, &found->pieces) + count - 1 : NULL;
    if (last == NULL || last->from != header->id.from || last->to != header->id.to ||
        run_hash_end(last) != header->hash_from) {
        last = (void *)buf_extend(&found->pieces, sizeof *last);
        *last = (struct run){.from = header->id.from, .to = header->id.to};
    }
    run_add_file(last, file);
}

/* All erasures wait while segments/erased has no stamp, and compaction visits every run. A run with
 * a stamp may then lack content that this log keeps. It stays if an older version has stamped it,
 * so that an upgrade rebuilds nothing, or if it may be the only copy of lost events. */
static bool has_stamp(const struct runs *runs, const struct run_header *header)
{
    if (!header->has_copies || header->stamp == runs->stamp)
        return true;
    const bool is_needed = runs->segments->lacks_data || runs->segments->holed;
    return runs->stamp == 0 && ((header->stamp & RUN_STAMP_BIT) == 0 || is_needed);
}

/* The log's hash chain proves that the log has the same events, however often its files were
 * written anew. */
static bool fits(const struct found *found, const struct run_file *file)
{
    const struct segments *segments = found->runs->segments;
    const struct run_header *header = &file->header;
    char path[RUN_PATH_LEN];
    run_file_path(header, path);
    return strcmp(path, file->path) == 0 && (header->has_copies != 0) == found->has_copies &&
           uuid_equal(&header->id.cluster_id, &segments->salt.cluster_id) &&
           header->id.bucket == segments->salt.bucket &&
           header->id.disk_id == wal_disk_id(segments->config.wal) &&
           header->id.to <= segments->list[segments->count - 1].number &&
           has_chain(segments, header);
}

/* A sole replica's run may be the only copy of a lost segment's events, which `restore
 * --accept-loss` takes from there. So a segment that can't be read is no reason to drop a run. */
static bool keeps_unproven(const struct segments *segments)
{
    return !wal_config_replicated(wal_settings(segments->config.wal));
}

static bool has_chain(const struct segments *segments, const struct run_header *header)
{
    uint64_t chain = 0;
    const enum err err = wal_peek_chain(segments->config.env->disk, header->id.to, &chain);
    return err == ERR_OK ? chain == header->chain : err != ERR_IO && keeps_unproven(segments);
}

void runs_check_families(struct runs *runs)
{
    for (uint32_t i = 0; i < runs_any_count(runs); i++) {
        const struct run *run = runs_any(runs, i);
        if (run_file_count(run) == 0 || run_file_at(run, 0)->header.has_copies == 0)
            continue;
        uint32_t sum = 0;
        if (!sum_families(runs->segments, run, &sum) && keeps_unproven(runs->segments))
            continue;
        for (size_t k = 0; k < run_file_count(run); k++) {
            if (run_file_at(run, k)->header.families != sum)
                runs_on_outdated(runs, run->from);
        }
    }
}

/* Finds what run_edition_families does, from the editions that the catalog knows. Returns false if
 * one of them can't be read. */
static bool sum_families(struct segments *segments, const struct run *run, uint32_t *ret_sum)
{
    bool is_complete = true;
    *ret_sum = 0;
    for (uint64_t number = run->from; number < run->to; number++) {
        uint64_t edition = 0;
        uint32_t i;
        is_complete &= segments_find_part(segments, number, &i) &&
                       segments_edition(segments, i, &edition) == ERR_OK;
        *ret_sum += run_edition_family(edition);
    }
    return is_complete;
}

static struct run take(struct run *piece)
{
    const struct run run = *piece;
    *piece = (struct run){0};
    return run;
}

/* Steps 3 and 4. runs_end is the end of the complete runs taken so far, and runs_merged_end that of
 * the newest unfinished merge. */
static void take_chain(struct found *found)
{
    struct runs *runs = found->runs;
    while (runs->count < RUNS_MAX - 1) {
        struct need need = {.from = runs_end(runs), .to_max = UINT64_MAX, .is_complete = true};
        const bool is_input = need.from < runs_merged_end(runs);
        if (is_input) {
            need.to_max = runs_merged_end(runs);
            need.hash_from = run_hash_end(&runs->outputs[runs->output_count - 1]);
        }
        struct run *run = find_widest(found, need);
        struct run *begun = find_widest(found, (struct need){need.from, UINT64_MAX, 0, false});
        if (!is_input && runs->output_count < RUN_MERGES_MAX && begun != NULL &&
            (run == NULL || begun->to > run->to))
            runs->outputs[runs->output_count++] = take(begun);
        else if (run != NULL)
            runs->list[runs->count++] = take(run);
        else
            break;
    }
    if (runs_merged_end(runs) > runs_end(runs) + RUNS_MERGED_SEGMENTS_MAX) /* An input is lost. */
        runs_void(runs, runs->outputs[runs->output_count - 1].from);
    runs_drop_void(runs);
}

static struct run *find_widest(const struct found *found, struct need need)
{
    struct run *widest = NULL;
    for (size_t i = 0; i < BUF_COUNT(struct run, &found->pieces); i++) {
        struct run *piece = BUF_ITEMS(struct run, &found->pieces) + i;
        if (piece->files.len > 0 && piece->from == need.from && piece->to <= need.to_max &&
            run_file_at(piece, 0)->header.hash_from <= need.hash_from &&
            (run_hash_end(piece) == RUN_HASH_END) == need.is_complete)
            widest = piece;
    }
    return widest;
}

/* --- leftovers --- */

struct leftovers {
    const struct runs *runs;
    struct buf paths; /* Each path ends with a zero byte. */
};

static bool is_listed(const struct runs *runs, const char *path)
{
    const char *hash = strrchr(path, '-');
    for (uint32_t i = 0; hash != NULL && i < runs_any_count(runs); i++) {
        const struct run *run = runs_any(runs, i);
        const size_t k = run_find_file(run, strtoull(hash + 1, NULL, 16));
        if (k < run_file_count(run) && strcmp(run_file_at(run, k)->path, path) == 0)
            return true;
    }
    return false;
}

static void note_leftover(void *ctx, const char *name)
{
    struct leftovers *leftovers = ctx;
    const size_t before = leftovers->paths.len;
    buf_printf(&leftovers->paths, RUNS_DIR "/%s", name);
    buf_append_zeros(&leftovers->paths, 1);
    if (!run_file_is_name(name) ||
        is_listed(leftovers->runs, (const char *)leftovers->paths.ptr + before))
        leftovers->paths.len = before;
}

enum err runs_sweep(const struct runs *runs, struct disk *disk)
{
    struct leftovers leftovers = {.runs = runs};
    enum err err = disk->ops->list(disk, RUNS_DIR, note_leftover, &leftovers);
    if (err == ERR_NOTFOUND)
        return ERR_OK;
    for (size_t at = 0; at < leftovers.paths.len;) {
        const char *path = (const char *)leftovers.paths.ptr + at;
        const enum err removed = disk->ops->unlink(disk, path);
        err = removed == ERR_OK || removed == ERR_NOTFOUND ? err : removed;
        at += strlen(path) + 1;
    }
    buf_release(&leftovers.paths);
    return err == ERR_OK ? disk->ops->sync_dir(disk, RUNS_DIR) : err;
}

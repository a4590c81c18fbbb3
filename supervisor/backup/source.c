/* Opens a backup, and ranks the logs that several backups have of one bucket. Opening reads only
 * meta.json and backup.json (`facts`), after verifying their checksums.
 *
 * Of two logs, the better one is decided by the first of these that tells them apart:
 * 1. It has committed entries that the other lacks.
 * 2. Its last entry has the higher term, and then the higher index. This is Raft's election rule: a
 *    longer log may end with entries that a later leader has replaced. If either backup is of an
 *    older version, which records no term, only the indexes are compared.
 * 3. It is intact, and the other is corrupt.
 * 4. Its backup is a consistent cut at a higher position in the global order.
 *
 * So the chosen log has every entry that any of the backups knows to be committed. */
#include "supervisor/backup/source.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "bucketd/core/index/inventory.h"
#include "bucketd/readonly/disk_read.h"
#include "common/config_keys.h"
#include "common/layout.h"
#include "supervisor/backup/copy.h"
#include "supervisor/files/sums.h"
#include "supervisor/node/datadir.h"
#include "supervisor/operator/explain.h"

static bool is_backup(const struct source *source);
static uint64_t read_begun_ms(const json_t *facts);
static struct choice choice_read(const struct source *source, const json_t *facts, uint32_t bucket);
static bool read_flag(const json_t *facts, const char *name, const char *phrase);

bool source_open(struct source *source)
{
    static const char *const names[] = {"meta.json", DATADIR_BACKUP_FILE};
    struct buf error = {0}, lines = {0};
    char path[4096], sum[SUM_TEXT_SIZE];
    if (!explain_dir(source->store.dir, false))
        return false;
    if (!source->is_unpacked && sums_read(source->store.dir, &source->store.sums) != ERR_OK)
        buf_printf(&error, "%s: not an intact backup: its " SUMS_FILE " can't be read",
                   source->store.dir);
    for (unsigned i = 0; i < 2 && error.len == 0 && !source->is_unpacked; i++) {
        if (sums_find(buf_span(&source->store.sums), names[i], sum))
            buf_printf(&lines, "%s  %s\n", sum, names[i]);
        else
            buf_printf(&error, "%s/" SUMS_FILE ": damaged", source->store.dir);
    }
    snprintf(path, sizeof path, "%s/" DATADIR_BACKUP_FILE, source->store.dir);
    if (error.len == 0 &&
        (source->is_unpacked ||
         sums_check(buf_span(&lines), source->store.dir, NULL, NULL, &error)) &&
        meta_read(source->store.dir, &source->meta, &error) == ERR_OK)
        source->facts = json_load_file(path, 0, NULL);
    const char *position = json_string_value(json_object_get(source->facts, "position"));
    if (position == NULL || !config_parse_u64(position, &source->position))
        source->position = 0;
    source->begun_ms = read_begun_ms(source->facts);
    bool good = source->meta != NULL && source->facts != NULL;
    if (!good && error.len == 0)
        buf_printf(&error, "%s can't be read", path);
    if (!good && !source->is_unpacked && is_backup(source))
        source_refuse_damaged(source, buf_span(&error));
    else if (!good)
        source_refuse("%.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    buf_release(&lines);
    return good;
}

bool source_open_damaged(struct source *source)
{
    const char *dir = source->store.dir;
    struct buf line = {0}, wrong = {0};
    char sum[SUM_TEXT_SIZE];
    if (!is_backup(source))
        return false;
    if (sums_read(dir, &source->store.sums) == ERR_OK &&
        sums_find(buf_span(&source->store.sums), DATADIR_BACKUP_FILE, sum))
        buf_printf(&line, "%s  " DATADIR_BACKUP_FILE "\n", sum);
    if (sums_check(buf_span(&line), dir, NULL, NULL, &wrong))
        source->facts = json_load_file(layout_path(dir, DATADIR_BACKUP_FILE).text, 0, NULL);
    source->begun_ms = read_begun_ms(source->facts);
    buf_release(&line);
    buf_release(&wrong);
    return true;
}

static bool is_backup(const struct source *source)
{
    return store_find(&source->store, DATADIR_BACKUP_FILE) == ERR_OK ||
           store_find(&source->store, SUMS_FILE) == ERR_OK;
}

/* Backups of older versions have only the time in their name, which was taken a moment later. */
static uint64_t read_begun_ms(const json_t *facts)
{
    const json_t *begun_ms = json_object_get(facts, "begun_ms");
    const char *name = json_string_value(json_object_get(facts, "name"));
    struct tm utc = {0};
    if (begun_ms != NULL || name == NULL || strptime(name, "%Y%m%d-%H%M%S", &utc) == NULL)
        return (uint64_t)json_integer_value(begun_ms);
    return (uint64_t)timegm(&utc) * 1000;
}

void source_close(struct source *source)
{
    if (source->meta != NULL)
        meta_close(source->meta);
    json_decref(source->facts);
    buf_release(&source->store.sums);
}

bool source_refuse(const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fprintf(stderr, "sierradb: ");
    (void)vfprintf(stderr, format, args);
    fprintf(stderr, "\nNothing was restored.\n");
    va_end(args);
    return false;
}

bool source_refuse_damaged(const struct source *source, struct span problem)
{
    while (problem.len > 0 && problem.ptr[problem.len - 1] == '\n')
        problem.len--;
    return source_refuse("%.*s\nUse another backup, or rescue this one: run `sierradb backup "
                         "NEW_DIR --offline -d %s`, and restore the backup that it makes.",
                         (int)problem.len, (const char *)problem.ptr, source->store.dir);
}

struct wal_config source_log(const struct source *source, uint32_t bucket)
{
    const struct meta *meta = source->meta;
    return (struct wal_config){.cluster_id = meta->cluster_id,
                               .node = meta->node_index,
                               .bucket = bucket,
                               .bucket_count = meta->bucket_count,
                               .partition_count = meta->partition_count,
                               .replica_count = 1};
}

struct choice choice_of(const struct source *source, uint32_t bucket)
{
    const json_t *buckets = json_object_get(source->facts, "buckets");
    for (size_t i = 0; i < json_array_size(buckets); i++) {
        const json_t *facts = json_array_get(buckets, i);
        if (json_integer_value(json_object_get(facts, "bucket")) == bucket)
            return choice_read(source, facts, bucket);
    }
    return (struct choice){0};
}

/* Backups of older versions tell no term, and have only committed entries. */
static struct choice choice_read(const struct source *source, const json_t *facts, uint32_t bucket)
{
    const struct span sums = buf_span(&source->store.sums);
    const json_t *idx = json_object_get(facts, "idx");
    const json_t *commit_idx = json_object_get(facts, "commit_idx");
    struct choice choice = {
        .source = source,
        .idx = (uint64_t)json_integer_value(idx),
        .term = (uint64_t)json_integer_value(json_object_get(facts, "term")),
        .commit_idx = (uint64_t)json_integer_value(commit_idx != NULL ? commit_idx : idx),
        .events = (uint64_t)json_integer_value(json_object_get(facts, "events")),
        .warnings = json_object_get(facts, "warnings"),
        .end_lost = read_flag(facts, "end_lost", "the end of its log is lost"),
        .may_lag = read_flag(facts, "may_lag", "may lack its last events"),
        .dropped_deletions = json_string_value(json_object_get(facts, "dropped_deletions")),
        .reached = (uint64_t)json_integer_value(json_object_get(facts, "reached")),
        .note = json_string_value(json_object_get(facts, "note")),
        .lacks_groups = json_is_false(json_object_get(facts, "has_groups")),
        .lacks_emptied_prepares = json_is_false(json_object_get(facts, "has_emptied_prepares")),
    };
    const json_t *kept = json_object_get(facts, "kept");
    choice.kept.idx = (uint64_t)json_integer_value(json_object_get(kept, "idx"));
    choice.kept.chain = (uint64_t)json_integer_value(json_object_get(kept, "chain"));
    choice.kept_segment = (uint64_t)json_integer_value(json_object_get(kept, "segment"));
    for (;; choice.segments++) {
        const enum err err =
            store_find(&source->store, layout_segment_file(bucket, choice.segments, "").text);
        choice.lookup_errno = err == ERR_IO ? errno : 0;
        if (err != ERR_OK)
            return choice;
        choice.corrupt |= choice.warnings != NULL && copy_is_corrupt(sums, bucket, choice.segments);
    }
}

/* Backups of older versions lack the field, and have the phrase in a warning instead. */
static bool read_flag(const json_t *facts, const char *name, const char *phrase)
{
    const json_t *flag = json_object_get(facts, name);
    const json_t *warnings = json_object_get(facts, "warnings");
    for (size_t i = 0; flag == NULL && i < json_array_size(warnings); i++) {
        const char *text = json_string_value(json_array_get(warnings, i));
        if (text != NULL && strstr(text, phrase) != NULL)
            return true;
    }
    return json_is_true(flag);
}

bool choice_check(const struct choice *choice, uint32_t bucket)
{
    if (choice->lookup_errno == 0)
        return true;
    return source_refuse("%s/%s: %s", choice->source->store.dir,
                         layout_segment_file(bucket, choice->segments, "").text,
                         strerror(choice->lookup_errno));
}

bool choice_check_strays(const struct choice *choice, uint32_t bucket)
{
    const struct wal_config wal = source_log(choice->source, bucket);
    const struct layout_path dir = layout_bucket(choice->source->store.dir, bucket);
    struct disk *disk = disk_read_open(dir.text);
    bool *strays = segments_find_strays(disk, &wal, 0, choice->segments);
    uint64_t segment = 0;
    while (segment < choice->segments && !strays[segment])
        segment++;
    free(strays);
    if (!disk_read_finish(disk))
        return false;
    if (segment == choice->segments)
        return true;
    struct buf problem = {0};
    buf_printf(&problem, "%s/%s " COPY_STRAY_TEXT, choice->source->store.dir,
               layout_segment_file(bucket, segment, LAYOUT_LOG_FILE).text);
    source_refuse_damaged(choice->source, buf_span(&problem));
    buf_release(&problem);
    return false;
}

bool choice_check_events(const struct choice *choice, uint32_t bucket, uint64_t events)
{
    if (events >= choice->events || choice->corrupt)
        return true;
    return source_refuse("%s: bucket %" PRIu32 " ends after %" PRIu64 " of its %" PRIu64
                         " events. Use another backup, or rescue this one: give it to "
                         "`sierradb backup --offline` as the data directory",
                         choice->source->store.dir, bucket, events, choice->events);
}

bool choice_is_behind(const struct choice *one, const struct choice *other)
{
    if (one->idx < other->commit_idx || other->idx < one->commit_idx)
        return one->idx < other->commit_idx;
    if (one->term != other->term && one->term != 0 && other->term != 0)
        return one->term < other->term;
    if (one->idx != other->idx)
        return one->idx < other->idx;
    if (one->corrupt != other->corrupt)
        return one->corrupt;
    return other->source != NULL && one->source->position < other->source->position;
}

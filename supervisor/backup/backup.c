/* `sierradb backup`: copies the logs of a node. The copy gets a backup's name when all of it is on
 * the disk; until then it is called .part-... and isn't one. One that may lack acknowledged events
 * is incomplete: its name says so, and backup.json says why. */
#include "supervisor/backup/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/clock.h"
#include "common/config_keys.h"
#include "common/json_line.h"
#include "common/placement.h"
#include "supervisor/backup/align.h"
#include "supervisor/backup/copy.h"
#include "supervisor/backup/names.h"
#include "supervisor/backup/offline.h"
#include "supervisor/backup/source.h"
#include "supervisor/files/sums.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/meta.h"
#include "supervisor/node/swap.h"

#define RATE_DEFAULT (32ull << 20)
/* The node's own processes come first. */
#define NICENESS 10
/* A further one links what the one before has copied, so it is short. */
#define ATTEMPTS_MAX 10U

struct backup {
    const struct options *options;
    struct config config;
    const char *target;
    uint64_t keep; /* 0: all */
    uint64_t bytes_per_s;
    uint64_t begun_ms; /* just before its points were taken */
    char name[NAMES_NAME_MAX];
    struct meta *meta;
    /* If the data directory is itself a backup, that *original* tells where its logs ended. */
    struct source original;
    bool has_original;
    struct points points;
    struct alignment alignment;
    struct progress progress;
    struct copy copy;
    uint64_t events;
    uint64_t reached; /* the position of its last event */
    size_t logs;      /* buckets that it has */
    bool offline;
    bool incomplete;
    bool lacks_parts; /* a later point helps: see unsettled.h */
    bool fails;       /* incomplete, and not only because it is of the second of two nodes */
};

static bool parse(struct backup *backup, const struct options *options);
static bool make(struct backup *backup);
static bool make_whole(struct backup *backup, char part[static 4096]);
static void forget_attempt(struct backup *backup);
static bool find_points(struct backup *backup);
static void add_idle_buckets(struct backup *backup);
static bool ask_node(struct backup *backup);
static bool is_assigned_replicas(const struct meta *meta);
static bool make_part(struct backup *backup, const char *part, const char *earlier);
static void find_last(struct backup *backup, char last[static 4096]);
static bool copy_buckets(struct backup *backup, json_t *buckets);
static json_t *describe(struct backup *backup, const struct point *point, struct copied *copied);
static json_t *find_warnings(const struct point *point, const struct copied *copied);
static void align_offline(struct backup *backup);
static bool write_facts(struct backup *backup, const char *part, json_t *buckets);
static bool publish(const struct backup *backup, const char *part);
static void print_result(const struct backup *backup, bool json);
static void note_time(const char *dir);

int backup_run(const struct options *options)
{
    struct backup backup = {.options = options, .bytes_per_s = RATE_DEFAULT};
    if (!parse(&backup, options))
        return 2;
    umask(077);
    (void)setpriority(PRIO_PROCESS, 0, NICENESS);
    bool made = options_load_config(options, &backup.config) == ERR_OK && make(&backup);
    if (made)
        print_result(&backup, options_get(options, "json") != NULL);
    if (made && backup.incomplete) {
        fflush(stdout);
        fprintf(stderr, "The backup is incomplete, and no older one was removed.\n");
        made = !backup.fails;
    } else if (made) {
        /* An empty backup must not silence the alert NoBackup. */
        if (backup.logs > 0 && !backup.has_original)
            note_time(backup.config.dir);
        if (backup.keep > 0)
            made = names_prune(backup.target, backup.meta->node_index, backup.name, backup.keep);
    }
    forget_attempt(&backup);
    config_release(&backup.config);
    return made ? EXIT_SUCCESS : EXIT_FAILURE;
}

static bool parse(struct backup *backup, const struct options *options)
{
    const char *keep = options_get(options, "keep"), *rate = options_get(options, "rate");
    const char *wrong = NULL;
    backup->offline = options_get(options, "offline") != NULL;
    if (options->words_count != 2 || options->words[1][0] == '\0')
        wrong = "a directory for backups";
    else if (keep != NULL && (!config_parse_u64(keep, &backup->keep) || backup->keep == 0))
        wrong = "a positive number after --keep";
    else if (rate != NULL && !config_parse_bytes(rate, &backup->bytes_per_s))
        wrong = "a number of bytes after --rate, as 32MiB";
    if (wrong != NULL)
        fprintf(stderr, "sierradb: expected %s; see `sierradb backup --help`\n", wrong);
    else
        backup->target = options->words[1];
    return wrong == NULL;
}

/* --- making it --- */

static bool make(struct backup *backup)
{
    char part[4096];
    const uint32_t bucket_count = swap_read_count(backup->config.dir);
    if (!find_points(backup) || !tree_make(backup->target) || !names_lock(backup->target))
        return false;
    if (tree_is_inside(backup->target, backup->config.dir))
        fprintf(stderr,
                "sierradb: warning: %s lies within the data directory: whoever loses that loses "
                "the backup, too. Choose another disk.\n",
                backup->target);
    const bool is_whole = make_whole(backup, part);
    const bool has_switched =
        bucket_count > 0 && swap_read_count(backup->config.dir) > bucket_count;
    if (has_switched)
        fprintf(stderr, "sierradb: the store has switched to more buckets meanwhile: run the "
                        "command again\n");
    else if (is_whole && tree_sync(part) && publish(backup, part))
        return true;
    (void)tree_remove(part); /* its room may be needed */
    fprintf(stderr, "No backup was made.\n");
    const struct copy *copy = &backup->copy;
    if (copy->damaged && !has_switched &&
        points_tell_damage(&backup->config, copy->damaged_bucket, copy->damaged_segment))
        fprintf(stderr, "The node repairs it from the others now: try again in a minute.\n"
                        "If no replica has it intact, stop the node and use --offline.\n");
    return false;
}

/* Sets `part` to the directory that it has written last. */
static bool make_whole(struct backup *backup, char part[static 4096])
{
    char earlier[4096] = "";
    for (unsigned attempt = 1;; attempt++) {
        names_make(backup->meta->node_index, backup->name);
        snprintf(part, 4096, "%s/" NAMES_PART "%s-%u", backup->target, backup->name, attempt);
        const bool made = make_part(backup, part, attempt > 1 ? earlier : NULL);
        if (attempt > 1)
            (void)tree_remove(earlier);
        if (!made || !backup->lacks_parts)
            return made;
        fprintf(stderr, "sierradb: compaction has emptied a prepare that this backup needs: %s\n",
                attempt < ATTEMPTS_MAX ? "starting again" : "raise --rate, or try again later");
        snprintf(earlier, sizeof earlier, "%s", part);
        forget_attempt(backup);
        if (attempt == ATTEMPTS_MAX || !find_points(backup))
            return false;
    }
}

static void forget_attempt(struct backup *backup)
{
    buf_release(&backup->copy.to.sums);
    buf_release(&backup->copy.last.sums);
    source_close(&backup->original);
    points_release(&backup->points);
    align_release(&backup->alignment);
    if (backup->meta != NULL)
        meta_close(backup->meta);
    *backup = (struct backup){.options = backup->options,
                              .config = backup->config,
                              .target = backup->target,
                              .keep = backup->keep,
                              .bytes_per_s = backup->bytes_per_s,
                              .offline = backup->offline};
}

static bool find_points(struct backup *backup)
{
    bool guessed = false;
    backup->begun_ms = clock_wall_ms();
    if (backup->offline
            ? !offline_open(backup->config.dir, &backup->meta, &guessed, &backup->points)
            : !ask_node(backup))
        return false;
    backup->original.store.dir = backup->config.dir;
    backup->has_original = backup->offline && source_open_damaged(&backup->original);
    if (backup->has_original)
        backup->begun_ms = backup->original.begun_ms;
    const struct meta *meta = backup->meta;
    bool alone = min_u64(meta->node_count, meta->replication_factor) == 1 && !meta->listed;
    if (alone && !backup->offline)
        add_idle_buckets(backup);
    for (size_t i = 0; i < backup->points.count && alone && !guessed; i++) {
        struct point *point = &backup->points.list[i];
        if (point->kind == POINT_UNSURE && !choice_of(&backup->original, point->bucket).may_lag)
            point->kind = POINT_FILES;
    }
    return true;
}

/* Adds the buckets that have a log on a single node, but that its bucket.ids leaves out. */
static void add_idle_buckets(struct backup *backup)
{
    bool runs[BUCKET_COUNT_MAX] = {false};
    for (size_t i = 0; i < backup->points.count; i++)
        runs[backup->points.list[i].bucket] = true;
    for (uint32_t bucket = 0; bucket < backup->meta->bucket_count; bucket++) {
        if (!runs[bucket] && meta_had_log(backup->meta, bucket))
            points_add(&backup->points, &(struct point){.bucket = bucket, .kind = POINT_FILES});
    }
}

static bool ask_node(struct backup *backup)
{
    struct buf error = {0};
    if (!points_ask(&backup->config, &backup->points))
        return false;
    if (backup->points.count > 0)
        align_ask(backup->options, &backup->config, &backup->points, &backup->alignment);
    /* After the points: its format covers all entries up to them. */
    enum err err = meta_read(backup->config.dir, &backup->meta, &error);
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s/meta.json: %s\n%.*sStop the node and use --offline.\n",
                backup->config.dir, err_text(err), (int)error.len, (char *)error.ptr);
    buf_release(&error);
    return err == ERR_OK;
}

/* The empty backup of a node that still waits for its replicas would displace older ones. */
static bool is_assigned_replicas(const struct meta *meta)
{
    const struct config config = {.node = {.count = meta->node_count, .index = meta->node_index},
                                  .bucket.count = meta->bucket_count,
                                  .replication.factor = meta->replication_factor};
    uint32_t buckets[BUCKET_COUNT_MAX];
    return (meta->listed ? placement_own_count(&config, &meta->roster)
                         : placement_own(&config, buckets)) > 0;
}

/* earlier: the attempt before this one, or NULL. */
static bool make_part(struct backup *backup, const char *part, const char *earlier)
{
    const struct meta *meta = backup->meta;
    char last[4096] = "";
    backup->copy = (struct copy){
        .takes_runs = backup->offline,
        .from = backup->config.dir,
        .to.dir = part,
        .wal = {.cluster_id = meta->cluster_id,
                .node = meta->node_index,
                .bucket_count = meta->bucket_count,
                .partition_count = meta->partition_count,
                .segment_bytes = backup->config.segment.size_bytes,
                .replica_count = (uint32_t)min_u64(meta->node_count, meta->replication_factor),
                .listed = meta->listed},
        .repairable =
            min_u64(meta->node_count, meta->replication_factor) > 1 || meta->roster.count > 1,
        .pace = {.bytes_per_s = backup->bytes_per_s,
                 .on_copied = progress_told,
                 .ctx = &backup->progress},
        .progress = &backup->progress,
        .log = {.level = LOG_WARN, .proc = "backup"},
    };
    align_points(&backup->alignment, backup->config.dir, &backup->copy.wal, &backup->points);
    if (earlier != NULL && sums_read(earlier, &backup->copy.last.sums) == ERR_OK)
        backup->copy.last.dir = earlier;
    else
        find_last(backup, last);
    json_t *buckets = json_array();
    bool made = tree_make(part) && copy_buckets(backup, buckets);
    if (made && backup->offline)
        align_offline(backup);
    made = made && write_facts(backup, part, buckets);
    backup->copy.last.dir = backup->copy.to.dir = NULL;
    json_decref(buckets);
    return made;
}

static void find_last(struct backup *backup, char last[static 4096])
{
    char **names;
    size_t count = names_list(backup->target, backup->meta->node_index, backup->name, &names);
    if (count > 0) {
        snprintf(last, 4096, "%s/%s", backup->target, names[count - 1]);
        if (sums_read(last, &backup->copy.last.sums) == ERR_OK)
            backup->copy.last.dir = last;
    }
    while (count-- > 0)
        free(names[count]);
    free(names);
}

static bool copy_buckets(struct backup *backup, json_t *buckets)
{
    uint64_t due = 0;
    for (size_t i = 0; i < backup->points.count; i++)
        due += copy_bytes_due(&backup->copy, &backup->points.list[i]);
    progress_begin(&backup->progress, "backup", due);
    for (size_t i = 0; i < backup->points.count; i++) {
        const struct point *point = &backup->points.list[i];
        struct copied copied;
        if (!copy_bucket(&backup->copy, point, &copied))
            return false;
        backup->lacks_parts |= copied.lacks_parts && point->kind == POINT_COMMITTED;
        backup->events += copied.end.events;
        backup->reached = max_u64(backup->reached, copied.end.reached);
        backup->logs += copied.end.last.idx > 0;
        json_array_append_new(buckets, describe(backup, point, &copied));
    }
    progress_end(&backup->progress);
    for (size_t i = 0; i < json_array_size(buckets); i++) {
        const json_t *warnings = json_object_get(json_array_get(buckets, i), "warnings");
        for (size_t k = 0; k < json_array_size(warnings); k++)
            fprintf(stderr, "sierradb: warning: %s\n",
                    json_string_value(json_array_get(warnings, k)));
    }
    if (backup->incomplete)
        names_mark_incomplete(backup->name);
    if (backup->logs > 0 || (backup->points.count == 0 && !is_assigned_replicas(backup->meta)))
        return true;
    fprintf(stderr, "sierradb: %s holds no bucket's log: see `sierradb cluster status`\n",
            backup->config.dir);
    return false;
}

/* Returns the bucket's part of backup.json. A backup has no segments/newest, so only its
 * backup.json shows that it has lost the end of a log. */
static json_t *describe(struct backup *backup, const struct point *point, struct copied *copied)
{
    const struct choice original = choice_of(&backup->original, point->bucket);
    const struct wal_point *last = &copied->end.last;
    const bool is_end_unknown = backup->has_original && backup->original.facts == NULL;
    copied->end_lost |= last->idx > 0 && (original.end_lost || last->idx < original.idx);
    json_t *bucket =
        json_pack("{s:I, s:I, s:I, s:I, s:I}", "bucket", (json_int_t)point->bucket, "idx",
                  (json_int_t)last->idx, "term", (json_int_t)last->term, "commit_idx",
                  (json_int_t)copied->commit_idx, "events", (json_int_t)copied->end.events);
    json_t *warnings = find_warnings(point, copied);
    if (is_end_unknown)
        json_array_append_new(warnings, json_sprintf("bucket %u: " DATADIR_BACKUP_FILE
                                                     " is corrupt or missing, so nothing tells "
                                                     "whether the end of its log is lost",
                                                     point->bucket));
    if (json_array_size(warnings) > 0) {
        backup->incomplete = true;
        backup->fails |= point->kind != POINT_ORPHAN || json_array_size(warnings) > 1;
        json_object_set(bucket, "warnings", warnings);
        json_object_set_new(bucket, "end_lost", json_boolean(copied->end_lost || is_end_unknown));
        json_object_set_new(
            bucket, "may_lag",
            json_boolean(point->kind == POINT_ORPHAN || point->kind == POINT_UNSURE));
    }
    json_decref(warnings);
    return bucket;
}

/* What may be missing, in words that `restore` repeats. */
static json_t *find_warnings(const struct point *point, const struct copied *copied)
{
    json_t *warnings = json_array();
    const uint32_t bucket = point->bucket;
    if (copied->end.last.idx == 0)
        json_array_append_new(warnings,
                              json_sprintf("bucket %u: this node has no log of it", bucket));
    else if (point->kind == POINT_ORPHAN)
        json_array_append_new(
            warnings,
            json_sprintf("bucket %u: the only node that votes for it is unreachable. This "
                         "replica may lack its last events, or many if it was still being made",
                         bucket));
    else if (point->kind == POINT_UNSURE)
        json_array_append_new(
            warnings,
            json_sprintf("bucket %u: no quorum has confirmed that this replica is in sync. It "
                         "may lack its last events, or many if it was lagging or new",
                         bucket));
    if (copied->corrupt > 0)
        json_array_append_new(warnings,
                              json_sprintf("bucket %u: segment %" PRIu64
                                           "%s corrupt or missing. What is intact "
                                           "was copied; the other events there are lost",
                                           bucket, copied->first_corrupt,
                                           copied->corrupt > 1 ? " and later ones are" : " is"));
    if (copied->end_lost)
        json_array_append_new(warnings,
                              json_sprintf("bucket %u: the end of its log is lost, with all events "
                                           "after its first %" PRIu64,
                                           bucket, copied->end.events));
    return warnings;
}

/* Only the files of a node without other replicas make a complete backup. They are the whole store,
 * so they are a cut at its last event. The copy of a backup is a cut only if that is one. */
static void align_offline(struct backup *backup)
{
    struct alignment *alignment = &backup->alignment;
    const bool was_uncut =
        backup->has_original && json_object_get(backup->original.facts, "position") == NULL;
    alignment->position = backup->incomplete || was_uncut ? 0 : backup->reached;
    alignment->why_not = backup->incomplete ? "it is incomplete"
                         : was_uncut        ? "the original is none"
                                            : "no position is stored";
}

/* SHA256SUMS comes last: only with it a copy is whole. */
static bool write_facts(struct backup *backup, const char *part, json_t *buckets)
{
    struct buf error = {0}, text = {0};
    struct buf *sums = &backup->copy.to.sums;
    json_t *facts =
        json_pack("{s:i, s:s, s:s, s:i, s:O}", "format", 1, "version", SIERRADB_VERSION, "name",
                  backup->name, "node", (int)backup->meta->node_index, "buckets", buckets);
    json_object_set_new(facts, "begun_ms", json_integer((json_int_t)backup->begun_ms));
    if (backup->incomplete)
        json_object_set_new(facts, "incomplete", json_true());
    if (backup->alignment.position != 0)
        json_object_set_new(facts, "position",
                            json_sprintf("%" PRIu64, backup->alignment.position));
    char *json = json_dumps(facts, JSON_INDENT(2));
    ASSERT(facts != NULL && json != NULL);
    buf_printf(&text, "%s\n", json);
    backup->meta->dir = part;
    meta_drop_split(backup->meta);
    bool written =
        meta_save(backup->meta, &error) == ERR_OK &&
        datadir_write_file(part, DATADIR_BACKUP_FILE, buf_span(&text), &error) == ERR_OK &&
        sums_add(sums, part, "meta.json") && sums_add(sums, part, DATADIR_BACKUP_FILE) &&
        datadir_write_file(part, SUMS_FILE, buf_span(sums), &error) == ERR_OK;
    if (!written)
        fprintf(stderr, "sierradb: %.*s", (int)error.len, (char *)error.ptr);
    buf_release(&error);
    buf_release(&text);
    free(json);
    json_decref(facts);
    return written;
}

static bool publish(const struct backup *backup, const char *part)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", backup->target, backup->name);
    int target = open(backup->target, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool published = target >= 0 && rename(part, path) == 0 && fsync(target) == 0;
    if (!published)
        fprintf(stderr, "sierradb: %s: %s\n", path, strerror(errno));
    if (target >= 0)
        close(target);
    return published;
}

static void print_result(const struct backup *backup, bool json)
{
    const struct copy *copy = &backup->copy;
    const uint64_t position = backup->alignment.position;
    if (!json) {
        printf("%s/%s: %zu buckets, %" PRIu64 " events; copied %" PRIu64 " files (%.1f MB), linked "
               "%" PRIu64 " (%.1f MB); ",
               backup->target, backup->name, backup->logs, backup->events, copy->copied_files,
               (double)copy->copied_bytes / 1e6, copy->linked_files,
               (double)copy->linked_bytes / 1e6);
        if (backup->logs == 0)
            printf("this node holds no replica, so back up the other nodes too\n");
        else if (position != 0)
            printf("a consistent cut at position %" PRIu64 "\n", position);
        else
            printf("no consistent cut, because %s\n", backup->alignment.why_not);
        return;
    }
    struct buf path = {0};
    buf_printf(&path, "%s/%s", backup->target, backup->name);
    json_t *report = json_pack("{s:o}", "path", json_line_bytes(buf_span(&path)));
    json_line_set_number(report, "buckets", backup->logs);
    json_line_set_number(report, "events", backup->events);
    json_line_set_number(report, "copied_files", copy->copied_files);
    json_line_set_number(report, "copied_bytes", copy->copied_bytes);
    json_line_set_number(report, "linked_files", copy->linked_files);
    json_line_set_number(report, "linked_bytes", copy->linked_bytes);
    if (backup->incomplete)
        json_object_set_new(report, "incomplete", json_true());
    if (position != 0)
        json_object_set_new(report, "position", json_sprintf("%" PRIu64, position));
    json_line_print(report);
    buf_release(&path);
}

/* When the node's last backup was made. Root may make it, and the node's user the next one. */
static void note_time(const char *dir)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/last-backup", dir);
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0 || futimens(fd, NULL) != 0)
        fprintf(stderr, "sierradb: warning: %s: %s\n", path, strerror(errno));
    else
        (void)tree_give(path, dir);
    if (fd >= 0)
        close(fd);
}

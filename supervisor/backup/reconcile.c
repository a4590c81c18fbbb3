/* Makes all that a node derives from a rescued log agree with the events that remain, and tells the
 * operator what can't. It runs once the logs are refilled, truncated and cut, so it sees them as a
 * node would. For each log with a loss (loss.h):
 *
 * 1. A walk over the log finds the ends of its streams, its consumer groups and its timers.
 * 2. If the log was truncated, the erasures in the dropped part are listed as undone.
 * 3. A group that is beyond the end of its stream or partition is moved back. New events reuse
 *    those numbers, and it would skip them.
 * 4. Retention settings and schedules are corrected (lost_timers.h).
 *
 * The corrections go into a further segment, and no entry before it changes.
 *
 * A *shared* group, on a key like `$all`, has a part in each bucket, and a loss may hide its
 * creation or its destruction in one. So the intact logs are read too, and the groups that only
 * some buckets have are listed. */
#include <inttypes.h>
#include <stdio.h>

#include "bucketd/core/log/deletion.h"
#include "bucketd/disk_posix.h"
#include "bucketd/readonly/disk_read.h"
#include "common/cli/time_text.h"
#include "common/layout.h"
#include "common/partition_map.h"
#include "common/utf8.h"
#include "supervisor/backup/lost_timers.h"
#include "supervisor/backup/remnants.h"
#include "supervisor/backup/restoring.h"
#include "supervisor/operator/repeat.h"

struct survey {
    struct restore *restore;
    const struct loss *loss; /* NULL if the log is intact */
    struct refill_log log;
    struct lost_timers timers;
};

static bool has_loss(const struct restore *restore, uint32_t bucket);
static enum err correct(struct survey *survey, const struct remnants *restored,
                        const struct remnants *backup);
static enum err on_entry(void *ctx, const struct wal_entry *entry, bool follows_gap);
static void list_archived_erasures(struct survey *survey, const char *hex);
static enum err on_dropped_entry(void *ctx, const struct wal_entry *entry, bool follows_gap);
static void on_dropped_event(void *ctx, uint64_t segment, struct span record);
static void list_erasure(struct survey *survey, uint32_t partition, struct deletion deletion);
static enum err move_groups_back(struct survey *survey);
static bool move_part_back(struct survey *survey, const struct group *group,
                           const struct part *part, struct changes *changes);
static void count_shared_groups(struct restore *restore, const struct groups *groups);
static void print_group(struct buf *out, const struct group *group);

void reconcile_note_end(struct restore *restore, uint32_t bucket, uint64_t reached)
{
    struct loss *loss = &restore->losses[bucket];
    char time[TIME_TEXT_LEN] = "its last event";
    const struct choice *choice = &restore->buckets[bucket];
    /* Most replicas that may lag don't, so only the operator's option makes that a loss. */
    loss->lacks_end |=
        choice->end_lost ||
        (choice->may_lag && (restore->accepts[bucket] || restore->truncates[bucket]));
    if (!loss->has_gap)
        loss->intact_position = reached;
    if (!loss->lacks_end && !choice->may_lag)
        return;
    if (loss->intact_position >= POSITION_FLOOR)
        time_text_print_zoned(loss->intact_position / POSITIONS_PER_MS, time);
    result_warn(restore,
                "bucket %u: a partition's last events may be gone without a trace. New events "
                "reuse their versions and sequences",
                bucket);
    result_warn(restore,
                "bucket %u may lack deletions since %s, so erased or trimmed content may be "
                "readable again. Repeat the erasures, whatever their receipts say, and the "
                "schedules, XCFGSET and XGROUP commands of that time. Groups may deliver events "
                "again",
                bucket, time);
}

bool reconcile_bucket(struct restore *restore, const char *dir, const struct wal_config *wal)
{
    struct choice *choice = &restore->buckets[wal->bucket];
    struct loss *loss = &restore->losses[wal->bucket];
    bool is_needed = false;
    for (uint32_t i = 0; i < wal->bucket_count; i++)
        is_needed |= has_loss(restore, i);
    if (!is_needed || choice->corrupt)
        return true;
    if (loss->snapshot_idx > choice->idx) /* --until has cut the log before the snapshot. */
        loss->snapshot_idx = 0;
    struct survey survey = {.restore = restore,
                            .loss = has_loss(restore, wal->bucket) ? loss : NULL};
    struct disk *disk =
        survey.loss != NULL ? disk_posix_open(dir, &restore->log) : disk_read_open(dir);
    if (disk == NULL)
        return false;
    const struct layout_path from = layout_bucket(choice->source->store.dir, wal->bucket);
    const struct remnants restored = {disk, wal, choice->segments};
    const struct remnants backup = {disk_read_open(from.text), wal,
                                    choice_of(choice->source, wal->bucket).segments};
    refill_log_init(&survey.log, disk, wal);
    const enum err err =
        survey.loss != NULL
            ? correct(&survey, &restored, &backup)
            : remnants_walk(&restored,
                            &(struct remnants_visitor){.ctx = &survey, .on_entry = on_entry});
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: %s\n", dir, err_text(err));
    count_shared_groups(restore, &survey.log.groups.state);
    refill_log_release(&survey.log);
    (survey.loss != NULL ? disk_posix_close : disk_read_close)(disk);
    disk_read_close(backup.disk);
    return err == ERR_OK;
}

void reconcile_list_groups(struct restore *restore)
{
    json_int_t buckets = 0;
    struct buf lines = {0};
    for (uint32_t i = 0; i < restore->sources[0].meta->bucket_count; i++) {
        const struct choice *choice = &restore->buckets[i];
        buckets += choice->source != NULL ? !choice->corrupt : restore->truncates[i];
    }
    for (void *at = json_object_iter(restore->shared_groups); at != NULL;
         at = json_object_iter_next(restore->shared_groups, at)) {
        if (json_integer_value(json_object_iter_value(at)) < buckets)
            buf_printf(&lines, "%s", json_object_iter_key(at));
    }
    if (lines.len > 0)
        result_warn(restore,
                    "only some buckets have these groups, so reading them fails with -NOGROUP. "
                    "Before workers connect, destroy each, or create it again with its options "
                    "and the id 0, because $ would skip events:");
    buf_append_span(&restore->warnings, buf_span(&lines));
    buf_release(&lines);
}

static bool has_loss(const struct restore *restore, uint32_t bucket)
{
    const struct loss *loss = &restore->losses[bucket];
    if (restore->buckets[bucket].source == NULL)
        return restore->truncates[bucket];
    return loss->has_gap || loss->lacks_end;
}

static enum err correct(struct survey *survey, const struct remnants *restored,
                        const struct remnants *backup)
{
    struct restore *restore = survey->restore;
    struct refill_log *log = &survey->log;
    struct choice *choice = &restore->buckets[log->config->bucket];
    enum err err = lost_timers_init(&survey->timers, survey->loss, backup->disk, log->config);
    if (err == ERR_OK)
        err = remnants_walk(restored,
                            &(struct remnants_visitor){.ctx = survey, .on_entry = on_entry});
    if (err == ERR_OK)
        err = refill_log_resume(log, restored->segments);
    const uint64_t events_before = refill_log_state(log)->events;
    if (err == ERR_OK && survey->loss->is_truncated)
        err = remnants_walk(backup, &(struct remnants_visitor){.ctx = survey,
                                                               .on_entry = on_dropped_entry,
                                                               .on_stray_event = on_dropped_event});
    if (err == ERR_OK && choice->dropped_deletions != NULL)
        list_archived_erasures(survey, choice->dropped_deletions);
    if (err == ERR_OK)
        err = move_groups_back(survey);
    /* A loss after the position of --until has changed no timer before it. */
    if (err == ERR_OK &&
        (restore->until.position == 0 || restore->until.position > survey->loss->intact_position))
        err = lost_timers_correct(&survey->timers, log, &restore->warnings);
    if (err == ERR_OK)
        err = refill_log_seal(log, 0);
    lost_timers_release(&survey->timers);
    choice->segments = log->next.segment;
    choice->events += refill_log_state(log)->events - events_before;
    if (restore->high != 0)
        restore->high = max_u64(restore->high, log->positions.high);
    return err;
}

/* Step 1. Of an intact log, only the groups are needed. */
static enum err on_entry(void *ctx, const struct wal_entry *entry, bool follows_gap)
{
    struct survey *survey = ctx;
    struct event_read event;
    (void)follows_gap;
    (void)lost_groups_filter(&survey->log.groups, wal_entry_changes(entry));
    if (survey->loss == NULL || entry->head->kind != ENTRY_TX)
        return ERR_OK;
    lost_timers_on_entry(&survey->timers, entry);
    for (struct span rest = entry->bytes; remnants_next_event(&rest, &event);) {
        struct verify_stream *stream =
            refill_log_stream(&survey->log, event.view.partition, event.view.stream);
        stream->next_version = event.view.version + 1;
        (void)verify_streams_trim(survey->log.streams, stream, &event.view);
    }
    return ERR_OK;
}

/* --- step 2: erasures --- */

/* The download of an archive ends where its log is truncated, but describes the later deletions. */
static void list_archived_erasures(struct survey *survey, const char *hex)
{
    struct buf records = {0};
    struct event_read event;
    uint64_t byte;
    for (; hex[0] != '\0' && text_parse_hex(span_of(hex, 2), &byte); hex += 2)
        *buf_extend(&records, 1) = (uint8_t)byte;
    for (size_t at = 0;
         at < records.len && event_read(span_of(records.ptr + at, records.len - at), &event);
         at += event.len)
        on_dropped_event(survey, 0, span_of(records.ptr + at, event.len));
    buf_release(&records);
}

static enum err on_dropped_entry(void *ctx, const struct wal_entry *entry, bool)
{
    if (entry->head->kind == ENTRY_TX) /* A deletion is alone in its transaction. */
        on_dropped_event(ctx, entry->segment, entry->bytes);
    return ERR_OK;
}

/* Skips the events before the truncation: the log has them, or --until has listed them. */
static void on_dropped_event(void *ctx, uint64_t segment, struct span record)
{
    struct survey *survey = ctx;
    struct event_read event;
    struct deletion deletion;
    (void)segment;
    if (!event_read(record, &event) || event.view.deletes.len == 0)
        return;
    const struct event_view *view = &event.view;
    const uint32_t slot = slot_of(view->partition, survey->log.config->bucket_count);
    if (view->position != 0 ? view->position <= survey->loss->intact_position
                            : view->sequence < refill_log_state(&survey->log)->next_seq[slot])
        return;
    for (struct span list = view->deletes; deletion_next(&list, &deletion);)
        list_erasure(survey, view->partition, deletion);
}

/* The listed command names only versions that remain, because new events reuse the others. */
static void list_erasure(struct survey *survey, uint32_t partition, struct deletion deletion)
{
    const uint64_t next = refill_log_stream(&survey->log, partition, deletion.stream)->next_version;
    refill_log_limit_erasure(&deletion, next);
    if (deletion_erases(&deletion))
        until_note_erasure(&survey->restore->until, &deletion);
}

/* --- step 3: groups --- */

static enum err move_groups_back(struct survey *survey)
{
    const struct groups *groups = &survey->log.groups.state;
    struct changes changes = {0};
    struct buf lines = {0};
    for (size_t i = 0; i < groups_count(groups); i++) {
        const struct group *group = groups_at(groups, i);
        bool is_moved = false;
        for (uint32_t k = 0; k < group->part_count; k++)
            is_moved |= move_part_back(survey, group, &group->parts[k], &changes);
        if (is_moved)
            print_group(&lines, group);
    }
    if (lines.len > 0)
        result_warn(survey->restore,
                    "bucket %u: these groups were beyond the events that remain. They are moved "
                    "back, so that they deliver the next new event:",
                    groups->bucket);
    buf_append_span(&survey->restore->warnings, buf_span(&lines));
    const enum err err = refill_log_add_changes(&survey->log, buf_span(&changes.bytes));
    buf_release(&changes.bytes);
    buf_release(&lines);
    return err;
}

/* Adds the changes that end the part where its events end. Returns true if it needs any. */
static bool move_part_back(struct survey *survey, const struct group *group,
                           const struct part *part, struct changes *changes)
{
    struct refill_log *log = &survey->log;
    const uint32_t slot = slot_of(part->partition, log->config->bucket_count);
    const uint64_t end =
        group_is_ordered(group)
            ? refill_log_state(log)->next_seq[slot]
            : refill_log_stream(log, part->partition, group->key.name)->next_version;
    const uint32_t kept = part_seek(part, end);
    for (uint32_t i = kept; i < part->count; i++)
        changes_add(changes, &(struct change){.kind = CHANGE_DONE,
                                              .group = group->number,
                                              .place = {part->partition, part->events[i].number}});
    if (part->logged > end)
        changes_add(changes, &(struct change){.kind = CHANGE_NEXT,
                                              .group = group->number,
                                              .place = {part->partition, end}});
    return kept < part->count || part->logged > end;
}

static void count_shared_groups(struct restore *restore, const struct groups *groups)
{
    struct buf line = {0};
    if (restore->shared_groups == NULL)
        restore->shared_groups = json_object();
    for (size_t i = 0; i < groups_count(groups); i++) {
        if (groups_at(groups, i)->key.kind != KEY_OF_GROUPS)
            continue;
        line.len = 0;
        print_group(&line, groups_at(groups, i));
        *buf_extend(&line, 1) = '\0';
        const char *key = (const char *)line.ptr;
        const json_int_t count = json_integer_value(json_object_get(restore->shared_groups, key));
        json_object_set_new_nocheck(restore->shared_groups, key, json_integer(count + 1));
    }
    buf_release(&line);
}

static void print_group(struct buf *out, const struct group *group)
{
    repeat_print_begin(out, "  key", group->label.key);
    repeat_print_begin(out, ", group", group->label.name);
    buf_printf(out, "\n");
}

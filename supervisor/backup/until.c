/* `restore --until` cuts all logs at one position, so that the restored store is a prefix of the
 * global order. An archive is cut in the same way, at its last consistent cut.
 *
 * 1. Every backup that is used must reach the position. Otherwise nothing is restored.
 * 2. Each log ends with its last transaction or prepare that begins at or below the position.
 * 3. Entries of consumer groups have no position. A log keeps those after that end only as far as
 *    another log shows that they came before the cut (lifetimes.h).
 * 4. The segment with the end is rewritten up to there, and later segments are removed.
 * 5. A transaction over several keys may have its commit record before the cut, and other events
 *    beyond it. The node completes it from its prepares. If compaction has emptied those,
 *    unsettled.c does so here.
 *
 * The cut also undoes later erasures and changes of groups. Each of them is listed for the
 * operator, erasures with the command that repeats them. */
#include "supervisor/backup/until.h"

#include <inttypes.h>
#include <stdio.h>

#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/disk_posix.h"
#include "bucketd/readonly/cut_point.h"
#include "bucketd/readonly/disk_read.h"
#include "common/cli/time_text.h"
#include "common/clock.h"
#include "common/stream_name.h"
#include "common/time_unit.h"
#include "supervisor/backup/prefix.h"
#include "supervisor/files/escaped.h"
#include "supervisor/operator/repeat.h"

/* A number with at least this many digits is a position. The first half of an id has as many. */
#define POSITION_DIGITS_MIN 13u
/* A backup of a lower data format has no transaction over several keys. */
#define FORMAT_OF_PREPARES 11u

static bool covers(const struct until *until, const struct source *source);
static bool parse_time(const char *text, uint64_t *ret_position);
static enum err cut_segments(struct until *until, const char *dir, struct disk *disk,
                             const struct wal_config *wal, struct choice *choice);
static void warn_of_left_out(const struct until *until);
static void warn_of_parts(const struct until *until);
static void note_erasures(void *ctx, const struct wal_entry *entry);

bool until_parse(struct until *until, const char *text)
{
    if (text == NULL)
        return true;
    const bool is_number = strspn(text, "0123456789") >= POSITION_DIGITS_MIN;
    if (!(is_number ? time_text_parse_position(text, &until->position)
                    : parse_time(text, &until->position))) {
        fprintf(stderr,
                "sierradb: expected a position or a time after --until, as 1797501025919000123, "
                "'2026-12-24 18:30' or 2h; got '%s'\n",
                text);
        return false;
    }
    if (until->position < POSITION_FLOOR)
        fprintf(stderr,
                "sierradb: --until %s is below all stored positions, which are about the "
                "nanoseconds since 1970. Events from before positions were on can only be restored "
                "all together\n",
                text);
    const enum time_unit unit = time_unit_of(until->position);
    if (unit == TIME_MS || unit == TIME_US)
        fprintf(stderr, "If it is a time in %s, write --until %" PRIu64 "-0\n",
                time_unit_name(unit), time_unit_to_ms(unit, until->position));
    until->asked = until->position;
    until->is_time = !is_number || strcmp(text + strcspn(text, "-"), "-0") == 0;
    return until->position >= POSITION_FLOOR;
}

void until_add_backup(struct until *until, const struct source *source)
{
    const uint64_t position = source->position;
    if (source->is_unpacked && until->position == 0) {
        until->position = until->asked = position;
        until->is_implied = true;
    }
    until->has_prepares |= source->meta->format >= FORMAT_OF_PREPARES;
    const char *name = source->is_unpacked ? "the archive" : source->store.dir;
    if (position != 0)
        buf_printf(&until->ends, "  %s: up to position %" PRIu64 "\n", name, position);
    else
        buf_printf(&until->ends, "  %s: no consistent cut\n", name);
    if (until->backups++ == 0 || position < until->lowest)
        until->lowest = position;
    if (!covers(until, source) &&
        (until->too_short == NULL || position < until->too_short->position))
        until->too_short = source;
    until->highest = max_u64(until->highest, position);
}

bool until_check(struct until *until)
{
    char asked[TIME_TEXT_LEN];
    char end[TIME_TEXT_LEN];
    const struct source *source = until->too_short;
    if (source == NULL) {
        if (until->backups > 0)
            until->position = min_u64(until->position, until->highest);
        return true;
    }
    if (source->position < POSITION_FLOOR)
        fprintf(stderr,
                "sierradb: --until needs backups that are consistent cuts of events with "
                "positions, and %s is none. Name other backups, or leave out --until\n",
                source->store.dir);
    else
        fprintf(stderr,
                "sierradb: --until is position %" PRIu64 " (%s), but %s ends at position %" PRIu64
                " (%s). Name a later backup, or go back to its end with --until %" PRIu64 "\n",
                until->position, time_text_print_zoned(until->position / POSITIONS_PER_MS, asked),
                source->store.dir, source->position,
                time_text_print_zoned(source->position / POSITIONS_PER_MS, end), source->position);
    fprintf(stderr, "Nothing was restored.\n");
    return false;
}

bool until_add_log(struct until *until, const char *dir, const struct wal_config *wal,
                   const struct choice *choice, struct progress *progress)
{
    if (choice->lacks_groups)
        return true;
    struct disk *disk = disk_read_open(dir);
    const struct lifetimes_log log = {disk, wal, choice->segments, until->position,
                                      choice->kept.idx};
    lifetimes_read(&until->lifetimes, &log, progress);
    return disk_read_finish(disk);
}

/* Notes the emptied prepares that stay open if the log ends with last_idx. */
static bool read_unsettled(struct until *until, const char *dir, const struct wal_config *wal,
                           const struct choice *choice, uint64_t last_idx)
{
    if (!until->has_prepares || choice->lacks_emptied_prepares)
        return true;
    const struct unsettled_log whole = {disk_read_open(dir), wal, choice->segments};
    unsettled_read(&until->unsettled[wal->bucket], &whole, last_idx);
    return disk_read_finish(whole.disk);
}

bool until_cut(struct until *until, const char *dir, const struct wal_config *wal,
               const struct log *log, struct choice *choice)
{
    /* A complete backup is already the cut at its position, with all that groups had done by
     * then. */
    if (choice->warnings == NULL && !choice->source->is_unpacked &&
        (until->position == 0 || until->position >= choice->source->position))
        return true;
    if (until->position == 0)
        return read_unsettled(until, dir, wal, choice, choice->idx);
    struct disk *disk = disk_posix_open(dir, log);
    if (disk == NULL)
        return false;
    enum err err = cut_segments(until, dir, disk, wal, choice);
    disk_posix_close(disk);
    if (err == ERR_CORRUPT && choice->corrupt)
        fprintf(stderr,
                "sierradb: bucket %" PRIu32 " is corrupt near or after that position. To give up "
                "its events after its first corruption, add --truncate %" PRIu32 "\n",
                wal->bucket, wal->bucket);
    else if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: %s\n", dir, err_text(err));
    return err == ERR_OK;
}

bool until_decide(struct until *until, const char *dir, const struct wal_config *wal,
                  const struct choice *choice)
{
    const struct unsettled_log deciding = {disk_read_open(dir), wal, choice->segments};
    enum err err = ERR_OK;
    for (uint32_t i = 0; i < wal->bucket_count && err == ERR_OK; i++)
        err = unsettled_decide(&until->unsettled[i], &deciding, choice->idx);
    disk_read_close(deciding.disk);
    if (err != ERR_OK)
        fprintf(stderr,
                "sierradb: bucket %" PRIu32 ": can't tell whether a transaction was committed by "
                "then: %s. Choose another position, or add --truncate %" PRIu32 "\n",
                wal->bucket, err_text(err), wal->bucket);
    return err == ERR_OK;
}

bool until_settle(struct until *until, const char *dir, const struct wal_config *wal,
                  const struct log *log, struct choice *choice, struct buf *warnings)
{
    const struct unsettled *unsettled = &until->unsettled[wal->bucket];
    if (unsettled_is_empty(unsettled))
        return true;
    const struct unsettled_log cut = {disk_posix_open(dir, log), wal, choice->segments};
    struct unsettled_written written;
    if (cut.disk == NULL)
        return false;
    const enum err err = unsettled_write(unsettled, &cut, &written);
    disk_posix_close(cut.disk);
    if (err != ERR_OK) {
        fprintf(stderr, "sierradb: %s: %s\n", dir, err_text(err));
        return false;
    }
    choice->segments++;
    choice->events += written.events;
    until->left_out -= min_u64(until->left_out, written.events);
    if (written.lost > 0)
        buf_printf(warnings,
                   "sierradb: warning: bucket %" PRIu32 " may lack its parts of %" PRIu64
                   " transactions over several keys\n",
                   wal->bucket, written.lost);
    return true;
}

void until_note_erasure(struct until *until, const struct deletion *deletion)
{
    struct buf *out = &until->erasures;
    until->erasure_count++;
    struct buf stream = {0};
    stream_name_print(&stream, &deletion->partition_key, deletion->stream);
    buf_printf(out, "  stream ");
    escaped_print(out, buf_span(&stream));
    buf_printf(out, ": versions");
    if (deletion->erased_below > 0)
        buf_printf(out, " below %" PRIu64, deletion->erased_below);
    for (size_t i = 0; i < deletion_version_count(deletion->versions); i++)
        buf_printf(out, " %" PRIu64, deletion_version(deletion->versions, i));
    buf_printf(out, "\n    ");
    repeat_print_erasure(out, buf_span(&stream), deletion->erased_below, deletion->versions);
    buf_printf(out, "\n");
    buf_release(&stream);
}

void until_print(const struct until *until, uint64_t events)
{
    char asked[TIME_TEXT_LEN];
    if (until->position == 0)
        return;
    if (until->is_implied) {
        if (until->position >= POSITION_FLOOR)
            printf("They are the events up to position %" PRIu64 " (%s), the archive's last cut.\n",
                   until->position,
                   time_text_print_zoned(until->position / POSITIONS_PER_MS, asked));
        if (until->left_out == 0)
            printf("No event was found beyond that cut.\n");
        return;
    }
    printf("They are the events up to position %" PRIu64 ". Consumer groups and erasures are as "
           "they were at the cut: at each bucket's last restored event.\n",
           until->position);
    printf("--until is %s%s.\n", time_text_print_zoned(until->asked / POSITIONS_PER_MS, asked),
           events == 0                      ? ", which is before the first event"
           : until->asked > until->position ? ", which is after the last event"
                                            : "");
    if (until->left_out > 0)
        printf("Later events that are left out: %" PRIu64 ".\n", until->left_out);
}

void until_warn(const struct until *until)
{
    if (until->is_implied && until->left_out > 0)
        warn_of_left_out(until);
    if (until->dropped_changes.len > 0)
        fprintf(stderr,
                "sierradb: warning: these changes of consumer groups came near the cut, and are "
                "left out in some or all buckets:\n%.*sRepeat those that you want to keep.\n",
                (int)until->dropped_changes.len, (const char *)until->dropped_changes.ptr);
    if (until->erasure_count > 0)
        fprintf(stderr,
                "sierradb: warning: these erasures came after the cut, and are undone:\n%.*s"
                "Their content is readable again, unless compaction had removed it before the "
                "backup. Run these commands before clients connect.\n",
                (int)until->erasures.len, (const char *)until->erasures.ptr);
    if (until->position != 0 || (until->lowest != 0 && until->lowest == until->highest))
        return;
    if (until->has_prepares)
        warn_of_parts(until);
    if (until->backups < 2)
        return;
    fprintf(stderr,
            "sierradb: warning: the buckets come from %zu backups, and are of different times. An "
            "event may lack its cause, and a consumer group may have acknowledged work whose "
            "result is missing.\n",
            until->backups);
    if (until->lowest >= POSITION_FLOOR)
        fprintf(stderr, "For one consistent state, restore with --until %" PRIu64 ".\n",
                until->lowest);
    fprintf(stderr, "To keep all these events, move the groups back with XGROUP SETID, so that "
                    "they repeat that work.\n");
}

void until_release(struct until *until)
{
    for (uint32_t i = 0; i < BUCKET_COUNT_MAX; i++)
        unsettled_release(&until->unsettled[i]);
    buf_release(&until->ends);
    buf_release(&until->erasures);
    buf_release(&until->dropped_changes);
    lifetimes_release(&until->lifetimes);
}

/* Returns true if the backup has all events up to the position. For a time, it is enough that the
 * backup began later: nothing was stored between its last event and its beginning. */
static bool covers(const struct until *until, const struct source *source)
{
    return until->position <= source->position ||
           (until->is_time && source->position >= POSITION_FLOOR &&
            until->position / POSITIONS_PER_MS <= source->begun_ms);
}

/* A time stands for the last position of its millisecond. */
static bool parse_time(const char *text, uint64_t *ret_position)
{
    uint64_t ms;
    if (!time_text_parse_moment(text, clock_wall_ms(), &ms))
        return false;
    *ret_position = min_u64(ms + 1, POSITION_MAX / POSITIONS_PER_MS) * POSITIONS_PER_MS - 1;
    return true;
}

/* Steps 2 to 4. A log without a transaction before the cut keeps the entries that it began with. */
static enum err cut_segments(struct until *until, const char *dir, struct disk *disk,
                             const struct wal_config *wal, struct choice *choice)
{
    const struct cut_point_search search = {.disk = disk,
                                            .wal = wal,
                                            .position = until->position,
                                            .after_idx = LOG_BEGUN_IDX - 1,
                                            .last_idx = choice->idx,
                                            .segment = choice->segments - 1,
                                            .on_beyond = note_erasures,
                                            .ctx = until};
    struct cut_point cut;
    struct log_end end;
    if (choice->idx <= LOG_BEGUN_IDX)
        return ERR_OK;
    enum err err = cut_point_find(&search, &cut);
    if (err != ERR_OK)
        return err;
    if (cut.last.idx == 0)
        cut.last = (struct wal_point){.idx = LOG_BEGUN_IDX, .chain = cut.first_chain};
    const struct lifetime_edge *edge =
        lifetimes_last_kept(&until->lifetimes, wal->bucket, choice->idx);
    if (edge != NULL && edge->entry.idx > cut.last.idx) {
        cut.last = edge->entry;
        cut.segment = edge->segment;
    }
    /* An archive's cut may vouch for further entries without a position, up to `kept`. */
    if (choice->kept.idx > cut.last.idx) {
        cut.last = choice->kept;
        cut.segment = choice->kept_segment;
    }
    lifetimes_list_dropped(&until->lifetimes, wal->bucket, cut.last.idx, &until->dropped_changes);
    if (!read_unsettled(until, dir, wal, choice, cut.last.idx))
        return ERR_IO;
    if (cut.last.idx == choice->idx && choice->source->is_unpacked)
        return ERR_OK;
    const struct prefix prefix = {.from = disk,
                                  .to = disk,
                                  .wal = wal,
                                  .segment = cut.segment,
                                  .idx = cut.last.idx,
                                  .chain = cut.last.chain};
    err = prefix_write(&prefix, &end);
    while (err == ERR_OK && choice->segments > cut.segment + 1) {
        char name[32];
        err = wal_dir_remove(disk, wal_segment_dir(--choice->segments, name), false);
    }
    if (err == ERR_OK) {
        until->left_out += choice->events - min_u64(choice->events, end.events);
        until->left_out_position = max_u64(until->left_out_position, choice->reached);
        choice->idx = end.last.idx;
        choice->events = end.events;
    }
    return err;
}

static void warn_of_left_out(const struct until *until)
{
    char time[TIME_TEXT_LEN];
    fprintf(stderr,
            "sierradb: warning: events beyond the archive's last cut are left out: %" PRIu64
            ", the last of them stored at %s. They may have been acknowledged. A restore with "
            "--all has them, but may have transactions in part.\n",
            until->left_out,
            time_text_print_zoned(until->left_out_position / POSITIONS_PER_MS, time));
}

static void warn_of_parts(const struct until *until)
{
    fprintf(stderr,
            "sierradb: warning: a transaction over several keys may be restored in part, because "
            "the buckets don't end at one position:\n%.*s",
            (int)until->ends.len, (const char *)until->ends.ptr);
}

static void note_erasures(void *ctx, const struct wal_entry *entry)
{
    struct event_view event;
    struct deletion deletion;
    uint64_t at = 0;
    uint32_t offset;
    while (entry->head->kind == ENTRY_TX &&
           wal_entry_event(entry, &at, NULL, &event, &offset) == ERR_OK) {
        while (deletion_next(&event.deletes, &deletion)) {
            if (deletion_erases(&deletion))
                until_note_erasure(ctx, &deletion);
        }
    }
}

/* Compares the timers that the rescued log yields with those that a snapshot tells (loss.h), and
 * appends events that correct them.
 *
 * A setting is *certain* if no lost event can have changed it, or if a snapshot follows the loss.
 * With ACKED it needs such a snapshot, because the group that holds its trims back may be lost.
 * - A certain setting gets its true value.
 * - Any other is *suspended*: it is removed, and the operator gets the command that sets it again.
 *   A late trim can be made up for, but a wrong one destroys intact events.
 *
 * A schedule waits while its event is the last one of its stream.
 * - If the snapshot lacks a waiting one, it has fired or was cancelled. A placeholder, which stands
 *   for the lost event, ends it.
 * - If only the snapshot has one, its event is lost, and it never fires.
 * - A waiting one that no snapshot vouches for stays, because the log has no event that it has
 *   fired. It is listed.
 *
 * The setting of an empty stream may be evicted from the table of timers into the log. So a
 * snapshot says nothing about such a stream, and this file keeps each stream's last setting
 * itself. */
#include "supervisor/backup/lost_timers.h"

#include <inttypes.h>
#include <stdlib.h>

#include "bucketd/core/log/deletion.h"
#include "common/cli/time_text.h"
#include "common/name_hash.h"
#include "common/partition_map.h"
#include "common/stream_name.h"
#include "proto/receipts.h"
#include "supervisor/backup/remnants.h"
#include "supervisor/files/escaped.h"
#include "supervisor/operator/repeat.h"

struct timed_stream {
    struct hash_entry in_index; /* The index returns this first member for the struct. */
    struct uuid key;
    uint32_t partition;
    struct rec_stream_retention setting; /* the last one in the log */
    uint64_t setting_idx, schedule_idx;  /* the entries with the last setting and schedule */
    uint8_t name_len;
    uint8_t name[];
};

enum finding { RESTORED, SUSPENDED, ENDED, NEVER_FIRES, MAY_REPEAT, FINDINGS };

struct correction {
    struct lost_timers *timers;
    struct refill_log *log;
    struct buf lines[FINDINGS];
};

static void on_event(struct lost_timers *timers, uint64_t idx, const struct event_view *event);
static struct timed_stream *find_or_add(struct lost_timers *timers, uint32_t partition,
                                        const struct uuid *key, struct span name);
static enum err correct_setting(struct correction *correction, const struct timed_stream *stream);
static bool read_told_setting(const struct correction *correction,
                              const struct timed_stream *stream,
                              struct rec_stream_retention *ret_setting);
static enum err write_setting(struct refill_log *log, const struct timed_stream *stream,
                              const struct rec_stream_retention *setting);
static enum err correct_schedule(struct correction *correction, const struct timed_stream *stream);
static void print_setting(struct buf *out, const struct timed_stream *stream,
                          const struct rec_stream_retention *setting);
static void print_schedule(struct buf *out, const struct timed_stream *stream,
                           const struct schedule_timer *schedule);
static void print_findings(struct correction *correction, struct buf *warnings);

static struct span name_of(const struct timed_stream *stream)
{
    return span_of(stream->name, stream->name_len);
}

/* Returns true if a lost event may have ended or changed what this entry has set, and no snapshot
 * tells. */
static bool is_in_doubt(const struct correction *correction, const struct timed_stream *stream,
                        uint64_t idx, bool is_told)
{
    const struct loss *loss = correction->timers->loss;
    const uint32_t slot = slot_of(stream->partition, correction->log->config->bucket_count);
    return loss->lacks_end || (loss_obscures(loss, slot) && idx <= loss->gap_idx &&
                               !(is_told && loss_is_bridged(loss)));
}

enum err lost_timers_init(struct lost_timers *timers, const struct loss *loss, struct disk *backup,
                          const struct wal_config *config)
{
    const uint64_t seed = timer_table_seed(&config->cluster_id);
    *timers = (struct lost_timers){.loss = loss, .logged.seed = seed, .told.seed = seed};
    if (loss->snapshot_idx == 0)
        return ERR_OK;
    const struct format_salt salt = wal_salt(config, loss->snapshot_segment);
    struct groups groups = {.bucket = config->bucket,
                            .bucket_count = config->bucket_count,
                            .partition_count = config->partition_count};
    struct wal_point end;
    const enum err err = groups_file_read(backup, &salt, &groups, &timers->told, &end);
    groups_clear(&groups);
    for (struct hash_entry *entry = NULL;
         (entry = hash_index_each(&timers->told.retentions.by_stream, entry)) != NULL;) {
        const struct retention_timer *told =
            (const void *)((char *)entry - offsetof(struct retention_timer, base.entry));
        (void)find_or_add(timers, told->stored.partition, &told->stored.partition_key,
                          retention_timer_stream(told));
    }
    return err;
}

void lost_timers_release(struct lost_timers *timers)
{
    for (struct hash_entry *entry = hash_index_each(&timers->streams, NULL); entry != NULL;) {
        struct hash_entry *next = hash_index_each(&timers->streams, entry);
        free(entry);
        entry = next;
    }
    hash_index_release(&timers->streams);
    timer_table_clear(&timers->logged);
    timer_table_clear(&timers->told);
}

void lost_timers_on_entry(struct lost_timers *timers, const struct wal_entry *entry)
{
    if (entry->head->kind != ENTRY_TX)
        return;
    struct wal_entry committed = *entry;
    struct event_read event;
    committed.commit_idx = entry->head->idx;
    timer_table_on_entry(&timers->logged, &committed);
    if (entry->head->idx > timers->loss->snapshot_idx)
        timer_table_on_entry(&timers->told, &committed);
    for (struct span rest = entry->bytes; remnants_next_event(&rest, &event);)
        on_event(timers, entry->head->idx, &event.view);
}

enum err lost_timers_correct(struct lost_timers *timers, struct refill_log *log,
                             struct buf *warnings)
{
    struct correction correction = {.timers = timers, .log = log};
    enum err err = ERR_OK;
    for (struct hash_entry *entry = NULL;
         err == ERR_OK && (entry = hash_index_each(&timers->streams, entry)) != NULL;) {
        err = correct_setting(&correction, (const struct timed_stream *)entry);
        if (err == ERR_OK)
            err = correct_schedule(&correction, (const struct timed_stream *)entry);
    }
    /* The schedules that are left are of streams that have no event in the log. */
    const struct buf *heap = &timers->told.schedules.by_time.heap;
    for (size_t i = 0; i < BUF_COUNT(struct timer *, heap); i++)
        print_schedule(&correction.lines[NEVER_FIRES], NULL,
                       BUF_ITEMS(const struct schedule_timer *, heap)[i]);
    print_findings(&correction, warnings);
    return err;
}

/* A snapshot has only a hash of a schedule's stream, so any event of that stream gives the name. */
static void on_event(struct lost_timers *timers, uint64_t idx, const struct event_view *event)
{
    struct retention_change change;
    if (extensions_retention(event->extensions, &change)) {
        struct timed_stream *stream =
            find_or_add(timers, event->partition, &change.partition_key, change.stream);
        stream->setting = change.retention;
        stream->setting_idx = idx;
    }
    if (extensions_have_schedule(event->extensions) ||
        timer_table_schedule(&timers->told, event->partition, event->stream) != NULL) {
        const struct uuid key = stream_name_key(&event->partition_key, event->stream);
        find_or_add(timers, event->partition, &key, event->stream)->schedule_idx = idx;
    }
}

static struct timed_stream *find_or_add(struct lost_timers *timers, uint32_t partition,
                                        const struct uuid *key, struct span name)
{
    const uint64_t hash = name_hash(partition, name);
    for (struct hash_entry *entry = hash_index_first(&timers->streams, hash); entry != NULL;
         entry = hash_index_next(entry)) {
        struct timed_stream *stream = (struct timed_stream *)entry;
        if (stream->partition == partition && span_equal(name_of(stream), name))
            return stream;
    }
    struct timed_stream *stream = calloc(1, sizeof *stream + name.len);
    ASSERT(stream != NULL);
    stream->key = *key;
    stream->partition = partition;
    stream->name_len = (uint8_t)name.len;
    memcpy(stream->name, name.ptr, name.len);
    hash_index_add(&timers->streams, &stream->in_index, hash);
    return stream;
}

/* --- settings --- */

static enum err correct_setting(struct correction *correction, const struct timed_stream *stream)
{
    const struct rec_stream_retention *logged = &stream->setting;
    struct rec_stream_retention setting = *logged;
    const bool is_told = read_told_setting(correction, stream, &setting);
    const bool is_suspended = retention_is_set(&setting) &&
                              (is_in_doubt(correction, stream, stream->setting_idx, is_told) ||
                               (setting.acked && !loss_is_bridged(correction->timers->loss)));
    if (is_suspended) {
        print_setting(&correction->lines[SUSPENDED], stream, &setting);
        setting = (struct rec_stream_retention){0};
    }
    if (setting.max_len == logged->max_len && setting.max_age_s == logged->max_age_s &&
        (setting.acked == logged->acked || !retention_is_set(&setting)))
        return ERR_OK;
    if (!is_suspended)
        print_setting(&correction->lines[RESTORED], stream, &setting);
    return write_setting(correction->log, stream, &setting);
}

/* Returns false if there is no snapshot, or the stream's setting may be evicted from it. */
static bool read_told_setting(const struct correction *correction,
                              const struct timed_stream *stream,
                              struct rec_stream_retention *ret_setting)
{
    const struct timer_table *table = &correction->timers->told;
    const struct retention_timer *told =
        timer_table_retention(table, stream->partition, &stream->key, name_of(stream));
    const struct verify_stream *ends =
        refill_log_stream(correction->log, stream->partition, name_of(stream));
    const bool may_be_evicted =
        told != NULL ? (told->stored.flags & RETENTION_UNLOADED) != 0
                     : table->settings.evicted_from != 0 && ends->first == ends->next_version;
    if (correction->timers->loss->snapshot_idx == 0 || may_be_evicted)
        return false;
    *ret_setting =
        told != NULL ? stored_retention_values(&told->stored) : (struct rec_stream_retention){0};
    return true;
}

/* Appends the event that XCFGSET would (proto/deletion.h). */
static enum err write_setting(struct refill_log *log, const struct timed_stream *stream,
                              const struct rec_stream_retention *setting)
{
    const struct verify_stream ends = *refill_log_stream(log, stream->partition, name_of(stream));
    struct buf data = {0};
    struct buf deletes = {0};
    struct buf extensions = {0};
    deletion_metadata_begin(&data, receipt_of(refill_log_state(log)->last_idx + 1,
                                              log->groups.state.records.divided_idx,
                                              log->config->bucket_count));
    deletion_metadata_add(&data, &(struct deleted_stream){.partition_key = stream->key,
                                                          .name = name_of(stream),
                                                          .first = ends.first});
    deletion_metadata_end(&data, setting);
    const size_t metadata_len = data.len;
    buf_printf(&data, "{\"rule\":\"restore\"}");
    if (ends.next_version > 0)
        deletion_write(&deletes, &(struct deletion){.stream = name_of(stream),
                                                    .partition_key = stream->key,
                                                    .next = ends.next_version,
                                                    .first_before = ends.first,
                                                    .first = ends.first});
    extensions_add_retention(&extensions, &(struct retention_change){.retention = *setting,
                                                                     .partition_key = stream->key,
                                                                     .stream = name_of(stream)});
    const enum err err = refill_log_append(
        log, &(struct event_read){.view = {.partition_key = deletions_key(stream->partition),
                                           .partition = stream->partition,
                                           .stream = span_str(DELETIONS_STREAM),
                                           .name = span_str(DELETION_NAME_CONFIGURED),
                                           .extensions = buf_span(&extensions),
                                           .deletes = buf_span(&deletes)},
                                  .metadata_len = (uint32_t)metadata_len,
                                  .raw_len = (uint32_t)data.len,
                                  .data = buf_span(&data)});
    buf_release(&data);
    buf_release(&deletes);
    buf_release(&extensions);
    return err;
}

/* --- schedules --- */

/* Also takes the stream's schedule out of `told`. */
static enum err correct_schedule(struct correction *correction, const struct timed_stream *stream)
{
    struct lost_timers *timers = correction->timers;
    const struct schedule_timer *logged =
        timer_table_schedule(&timers->logged, stream->partition, name_of(stream));
    const struct schedule_timer *told =
        timer_table_schedule(&timers->told, stream->partition, name_of(stream));
    const bool agree = logged != NULL && told != NULL && logged->sequence == told->sequence;
    if (told != NULL && !agree)
        print_schedule(&correction->lines[NEVER_FIRES], stream, told);
    if (agree && is_in_doubt(correction, stream, stream->schedule_idx, true))
        print_schedule(&correction->lines[MAY_REPEAT], stream, logged);
    timer_table_on_append(&timers->told, 0, stream->partition, name_of(stream));
    if (logged == NULL || agree)
        return ERR_OK;
    print_schedule(&correction->lines[ENDED], stream, logged);
    return refill_log_append(correction->log,
                             &(struct event_read){.view = {.partition_key = stream->key,
                                                           .partition = stream->partition,
                                                           .stream = name_of(stream),
                                                           .more = MORE_EMPTIED},
                                                  .data = span_str("")});
}

/* --- the warnings --- */

static void print_setting(struct buf *out, const struct timed_stream *stream,
                          const struct rec_stream_retention *setting)
{
    struct buf name = {0};
    stream_name_print(&name, &stream->key, name_of(stream));
    repeat_print_begin(out, "  XCFGSET", buf_span(&name));
    if (setting->max_len > 0)
        buf_printf(out, " MAXLEN %" PRIu64, setting->max_len);
    if (setting->max_age_s > 0)
        buf_printf(out, " MAXAGE %" PRIu64, setting->max_age_s);
    if (!retention_is_set(setting))
        buf_printf(out, " PERSIST");
    else if (setting->acked)
        buf_printf(out, " ACKED");
    buf_printf(out, "\n");
    buf_release(&name);
}

/* `stream` is NULL if it is unknown. */
static void print_schedule(struct buf *out, const struct timed_stream *stream,
                           const struct schedule_timer *schedule)
{
    char due[TIME_TEXT_LEN];
    struct buf name = {0};
    if (stream != NULL) {
        stream_name_print(&name, &stream->key, name_of(stream));
        buf_printf(out, "  stream ");
        escaped_print(out, buf_span(&name));
    } else {
        buf_printf(out, "  partition %u, sequence %" PRIu64, (unsigned)schedule->partition,
                   (uint64_t)schedule->sequence);
    }
    buf_printf(out, ": due at %s\n", time_text_print_zoned(schedule->due_ms, due));
    buf_release(&name);
}

/* Also frees the lines. */
static void print_findings(struct correction *correction, struct buf *warnings)
{
    static const char *const headings[FINDINGS] = {
        [RESTORED] = "these XCFGSET commands were lost, and are repeated from a snapshot",
        [SUSPENDED] = "these retention settings are removed, because the loss may hide a PERSIST, "
                      "or a group that needs the events. Set again those that still apply",
        [ENDED] = "these schedules have fired or were cancelled in the lost part. An " ERASED_NAME
                  " event now ends each",
        [NEVER_FIRES] = "these schedules are lost, and never fire. Schedule them again",
        [MAY_REPEAT] = "these schedules wait, but may have fired or been cancelled in the lost "
                       "part. Those that are due fire as soon as the node starts"};
    for (unsigned i = 0; i < FINDINGS; i++) {
        struct buf *lines = &correction->lines[i];
        if (lines->len > 0)
            buf_printf(warnings, "sierradb: warning: bucket %" PRIu32 ": %s:\n",
                       correction->log->config->bucket, headings[i]);
        buf_append_span(warnings, buf_span(lines));
        buf_release(lines);
    }
}

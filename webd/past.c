/* A slot of the history has its start time, so one from an earlier lap of its ring is recognised. A
 * changed record is written over its old bytes. */
#include "webd/past.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "common/crc32c.h"

struct period {
    const char *name;
    uint32_t first, count; /* the period's range in file.slots */
    uint64_t step_ms;
};

static const struct period periods[] = {
    {"hour", 0, PAST_HOUR_SLOTS, 10000},
    {"day", PAST_HOUR_SLOTS, PAST_DAY_SLOTS, 300000},
    {"week", PAST_HOUR_SLOTS + PAST_DAY_SLOTS, PAST_WEEK_SLOTS, 1800000},
};
#define PERIODS (sizeof periods / sizeof *periods)

static void drop_if_torn(void *record, size_t len);
static uint64_t crc_of(const void *record, size_t len);
static void save(struct past *past, void *record, size_t len);
static json_t *slot_json(const struct past_slot *slot);
static json_t *percentile(const uint64_t counts[static HISTOGRAM_BOUNDS + 1], double part);

void past_open(struct past *past, const char *dir, const struct log *log)
{
    char path[4096];
    snprintf(path, sizeof path, "%s/figures", dir);
    memset(past, 0, sizeof *past);
    past->log = log;
    past->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    int error = past->fd < 0 ? errno : posix_fallocate(past->fd, 0, sizeof past->file);
    if (error == 0 && pread(past->fd, &past->file, sizeof past->file, 0) < 0)
        error = errno;
    for (size_t i = 0; i < sizeof past->file.slots / sizeof *past->file.slots; i++)
        drop_if_torn(&past->file.slots[i], sizeof *past->file.slots);
    for (size_t i = 0; i < PAST_MARKS; i++) {
        drop_if_torn(&past->file.marks[i], sizeof *past->file.marks);
        past->file.marks[i].text[PAST_TEXT_LEN - 1] = '\0';
    }
    if (error == 0)
        return;
    log_warn(log, "figures.not_kept", "path=%s error=\"%s\" effect=\"they end with this process\"",
             path, strerror(error));
    if (past->fd >= 0)
        close(past->fd);
    past->fd = -1;
}

static void drop_if_torn(void *record, size_t len)
{
    uint64_t crc = 0;
    memcpy(&crc, record, sizeof crc);
    if (crc != crc_of(record, len))
        memset(record, 0, len);
}

static uint64_t crc_of(const void *record, size_t len)
{
    return crc32c(0, (const uint8_t *)record + sizeof(uint64_t), len - sizeof(uint64_t));
}

/* Writes one record. If that fails, the record stays in memory only. */
static void save(struct past *past, void *record, size_t len)
{
    const uint64_t crc = crc_of(record, len);
    memcpy(record, &crc, sizeof crc);
    const off_t offset = (uint8_t *)record - (uint8_t *)&past->file;
    if (past->fd >= 0 && pwrite(past->fd, record, len, offset) < 0)
        log_debug(past->log, "figures.not_written", "error=\"%s\"", strerror(errno));
}

void past_add(struct past *past, uint64_t at_ms, const struct past_figures *figures)
{
    for (const struct period *period = periods; period < periods + PERIODS; period++) {
        const uint64_t number = at_ms / period->step_ms;
        struct past_slot *slot = &past->file.slots[period->first + number % period->count];
        if (slot->at_ms != number * period->step_ms)
            *slot = (struct past_slot){.at_ms = number * period->step_ms};
        struct past_figures *sum = &slot->figures;
        sum->measured_ms += figures->measured_ms;
        sum->appended += figures->appended;
        sum->read += figures->read;
        sum->disk_free_bytes = figures->disk_free_bytes;
        sum->stored_bytes = figures->stored_bytes;
        for (unsigned i = 0; i <= HISTOGRAM_BOUNDS; i++) {
            sum->append_times[i] += figures->append_times[i];
            sum->read_times[i] += figures->read_times[i];
        }
        save(past, slot, sizeof *slot);
    }
}

void past_mark(struct past *past, uint64_t at_ms, const char *text)
{
    struct past_mark *oldest = past->file.marks;
    for (struct past_mark *mark = oldest; mark < past->file.marks + PAST_MARKS; mark++) {
        if (mark->at_ms == at_ms && strcmp(mark->text, text) == 0)
            return;
        oldest = mark->at_ms < oldest->at_ms ? mark : oldest;
    }
    *oldest = (struct past_mark){.at_ms = at_ms};
    snprintf(oldest->text, sizeof oldest->text, "%s", text);
    save(past, oldest, sizeof *oldest);
}

json_t *past_json(const struct past *past, const char *period_name, uint64_t now_ms)
{
    const struct period *period = periods;
    while (period < periods + PERIODS && strcmp(period->name, period_name) != 0)
        period++;
    if (period == periods + PERIODS)
        return NULL;
    const uint64_t last = now_ms / period->step_ms;
    const uint64_t first = last - min_u64(last, period->count - 1);
    const uint64_t from_ms = first * period->step_ms;
    json_t *slots = json_array();
    json_t *marks = json_array();
    for (uint64_t number = first; number <= last; number++) {
        const struct past_slot *slot = &past->file.slots[period->first + number % period->count];
        if (slot->at_ms == number * period->step_ms && slot->figures.measured_ms > 0)
            json_array_append_new(slots, slot_json(slot));
    }
    for (const struct past_mark *mark = past->file.marks; mark < past->file.marks + PAST_MARKS;
         mark++) {
        if (mark->at_ms > from_ms && mark->at_ms <= now_ms)
            json_array_append_new(
                marks, json_pack("{s:I, s:s}", "at", (json_int_t)mark->at_ms, "text", mark->text));
    }
    return json_pack("{s:I, s:I, s:I, s:o, s:o}", "from", (json_int_t)from_ms, "now",
                     (json_int_t)now_ms, "step", (json_int_t)period->step_ms, "slots", slots,
                     "marks", marks);
}

static json_t *slot_json(const struct past_slot *slot)
{
    const struct past_figures *figures = &slot->figures;
    return json_pack(
        "{s:I, s:I, s:I, s:I, s:I, s:I, s:o, s:o, s:o, s:o}", "at", (json_int_t)slot->at_ms,
        "measured", (json_int_t)figures->measured_ms, "appended", (json_int_t)figures->appended,
        "read", (json_int_t)figures->read, "disk_free", (json_int_t)figures->disk_free_bytes,
        "stored", (json_int_t)figures->stored_bytes, "append_p50_us",
        percentile(figures->append_times, 0.5), "append_p99_us",
        percentile(figures->append_times, 0.99), "read_p50_us",
        percentile(figures->read_times, 0.5), "read_p99_us", percentile(figures->read_times, 0.99));
}

/* Estimates a percentile as Prometheus does: between two bounds, all durations are equally
 * likely. */
static json_t *percentile(const uint64_t counts[static HISTOGRAM_BOUNDS + 1], double part)
{
    double rank = 0;
    for (unsigned i = 0; i <= HISTOGRAM_BOUNDS; i++)
        rank += (double)counts[i] * part;
    if (rank <= 0)
        return json_null();
    double low_ns = 0;
    for (unsigned i = 0; i < HISTOGRAM_BOUNDS; i++) {
        const double high_ns = (double)histogram_bounds_ns[i];
        if (rank <= (double)counts[i]) {
            low_ns += (high_ns - low_ns) * rank / (double)counts[i];
            break;
        }
        rank -= (double)counts[i];
        low_ns = high_ns;
    }
    return json_integer((json_int_t)(low_ns / 1000));
}

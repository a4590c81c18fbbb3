/* Every PERIOD_MS, a node turns the growth of its counters into rates per 1,000 seconds, and
 * gossips them with its table of readers. A report adds the rates of all live nodes, takes the
 * worst p99, and keeps each reader's latest read.
 *
 * A *named reader* is a client that reads in the global order with the option READER. */
#include "netd/cluster/activity.h"

#include "proto/groups.h"

#define PERIOD_MS 2000U
/* A reader that has caught up asks again sooner than this. */
#define SILENT_MS 10000U

static struct known_reader *place_of(struct activity *activity, struct span name);
static struct rec_named_reader reader_at(const struct activity *activity, uint32_t i);
static bool is_expired(const struct rec_named_reader *reader, uint64_t time_ms);
static uint64_t p99_us(const struct histogram *before, const struct histogram *after);
static void add_peer(struct activity *all, const struct peer_info *peer, uint64_t time_ms);
static void print_stat(struct buf *out, const char *what, struct span name, const char *unit,
                       uint64_t value);

void activity_note_reader(struct activity *activity, const struct rec_named_reader *reader)
{
    struct known_reader *place = place_of(activity, reader->name);
    if (place->record.seen_ms > reader->seen_ms)
        return;
    place->record = *reader;
    place->record.name.ptr = NULL;
    memcpy(place->name, reader->name.ptr, reader->name.len);
}

bool activity_is_due(const struct activity *activity, uint64_t now_ms)
{
    return now_ms >= activity->counted_ms + PERIOD_MS;
}

void activity_tick(struct activity *activity, struct peers *peers,
                   const struct traffic_counts *counts, uint64_t now_ms, uint64_t time_ms)
{
    const struct traffic_counts *before = &activity->counted;
    const uint64_t ms = now_ms - activity->counted_ms;
    activity->traffic =
        (struct rec_traffic){.appended = (counts->appended - before->appended) * 1000000 / ms,
                             .read = (counts->read - before->read) * 1000000 / ms,
                             .pushed = (counts->pushed - before->pushed) * 1000000 / ms,
                             .append_p99_us = p99_us(&before->append_times, &counts->append_times)};
    activity->counted = *counts;
    activity->counted_ms = now_ms;
    for (uint32_t i = activity->reader_count; i-- > 0;) {
        if (is_expired(&activity->readers[i].record, time_ms))
            activity->readers[i] = activity->readers[--activity->reader_count];
    }
    if (peers == NULL)
        return;
    struct buf told = {0};
    rec_pack_traffic(&told, &activity->traffic);
    for (uint32_t i = 0; i < activity->reader_count; i++) {
        const struct rec_named_reader reader = reader_at(activity, i);
        rec_pack_named_reader(&told, &reader);
    }
    peers_set_activity(peers, buf_span(&told));
    buf_release(&told);
}

/* A reader lags by the age of the first event that it got last, until it asks for more. One that
 * had caught up and is silent may have died, and then lacks all events since its last read. */
void activity_print(const struct activity *activity, const struct peers *peers, uint64_t time_ms,
                    struct buf *out)
{
    struct activity all = *activity;
    struct peer_info peer;
    for (uint32_t node = 0; peers != NULL && node < peers_count(peers); node++) {
        if (peers_get_node(peers, node, &peer))
            add_peer(&all, &peer, time_ms);
    }
    buf_printf(out,
               "cluster_appended_per_ks %lu\ncluster_read_per_ks %lu\ncluster_pushed_per_ks "
               "%lu\ncluster_append_p99_us %lu\n",
               all.traffic.appended, all.traffic.read, all.traffic.pushed,
               all.traffic.append_p99_us);
    for (uint32_t i = 0; i < all.reader_count; i++) {
        const struct rec_named_reader reader = reader_at(&all, i);
        const uint64_t current_ms = reader.seen_ms + SILENT_MS < time_ms ? reader.seen_ms : time_ms;
        const uint64_t oldest_ms = reader.oldest_ms != 0 ? reader.oldest_ms : current_ms;
        print_stat(out, "checkpoint", reader.name, "", reader.checkpoint);
        print_stat(out, "lag", reader.name, "_ms", time_ms - min_u64(time_ms, oldest_ms));
        print_stat(out, "idle", reader.name, "_ms", time_ms - min_u64(time_ms, reader.seen_ms));
    }
}

static struct known_reader *place_of(struct activity *activity, struct span name)
{
    struct known_reader *least = activity->readers;
    for (uint32_t i = 0; i < activity->reader_count; i++) {
        if (span_equal(reader_at(activity, i).name, name))
            return &activity->readers[i];
        if (activity->readers[i].record.seen_ms < least->record.seen_ms)
            least = &activity->readers[i];
    }
    if (activity->reader_count == READERS_MAX)
        return least;
    activity->readers[activity->reader_count].record.seen_ms = 0;
    return &activity->readers[activity->reader_count++];
}

static struct rec_named_reader reader_at(const struct activity *activity, uint32_t i)
{
    struct rec_named_reader reader = activity->readers[i].record;
    reader.name.ptr = activity->readers[i].name;
    return reader;
}

/* A reader with a time far in the future expires too, or it would hide its own later reads after
 * the clock is corrected. */
static bool is_expired(const struct rec_named_reader *reader, uint64_t time_ms)
{
    return reader->seen_ms + READER_KEPT_MS < time_ms ||
           reader->seen_ms > time_ms + (5ULL * PERIOD_MS);
}

/* Returns the upper bound of the histogram's range that holds the p99 of the new samples. */
static uint64_t p99_us(const struct histogram *before, const struct histogram *after)
{
    uint64_t total = 0, below = 0;
    unsigned i = 0;
    for (unsigned k = 0; k <= HISTOGRAM_BOUNDS; k++)
        total += after->counts[k] - before->counts[k];
    for (; i + 1 < HISTOGRAM_BOUNDS; i++) {
        below += after->counts[i] - before->counts[i];
        if (100 * below >= 99 * total)
            break;
    }
    return total > 0 ? histogram_bounds_ns[i] / 1000 : 0;
}

/* The readers of a dead node stay: they may have stopped with it. */
static void add_peer(struct activity *all, const struct peer_info *peer, uint64_t time_ms)
{
    struct span told = peer->activity;
    struct rec_traffic traffic;
    if (rec_next_traffic(&told, &traffic) != ERR_OK)
        return;
    if (peer->alive) {
        all->traffic.appended += traffic.appended;
        all->traffic.read += traffic.read;
        all->traffic.pushed += traffic.pushed;
        all->traffic.append_p99_us = max_u64(all->traffic.append_p99_us, traffic.append_p99_us);
    }
    for (struct rec_named_reader reader; rec_next_named_reader(&told, &reader) == ERR_OK;) {
        if (reader.name.len > 0 && reader.name.len <= READER_NAME_LEN_MAX &&
            !is_expired(&reader, time_ms))
            activity_note_reader(all, &reader);
    }
}

static void print_stat(struct buf *out, const char *what, struct span name, const char *unit,
                       uint64_t value)
{
    buf_printf(out, "reader_%s_", what);
    group_print_word(out, name);
    buf_printf(out, "%s %lu\n", unit, value);
}

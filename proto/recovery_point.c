/* Keeps the samples of the store's position, and compares them with the archive's cut: the lowest
 * of the positions that the buckets have without a gap. No clock of another node is involved.
 *
 * Invariants:
 * 1. The point advances only while the leaders of all buckets report, and can read their objects.
 * 2. It is never later than the oldest entry that waits for its upload. Entries without events,
 *    such as acknowledgements, don't move the position.
 * 3. It goes back when the cut does. No sample is left for that cut, so the time in its position
 *    counts, as it does for a node that starts beside an outdated archive. */
#include "proto/recovery_point.h"

#include "common/position.h"

/* A node that starts waits this long for a sample that the cut reaches. */
#define FIRST_SAMPLE_MS_MAX 15000

/* The sum of all nodes' notes on the archive. */
struct coverage {
    uint64_t cut;     /* the lowest cut of the reported buckets, or UINT64_MAX */
    bool is_complete; /* all buckets are reported, and can read their objects */
    uint64_t lag_ms;
};

static struct coverage find_coverage(const struct msg_cluster_reply *cluster,
                                     uint32_t bucket_count);
static void go_by_cut(struct recovery_point *point, uint64_t cut, int64_t now_ms, uint64_t wall_ms);
static void go_by_samples(struct recovery_point *point, uint64_t cut, int64_t limit_ms);

static int64_t earlier(int64_t one_ms, int64_t other_ms)
{
    return one_ms < other_ms ? one_ms : other_ms;
}

void recovery_point_init(struct recovery_point *point, int64_t now_ms)
{
    *point = (struct recovery_point){.state = RECOVERY_UNKNOWN, .at_ms = now_ms};
}

/* When the samples fill their array, every second one goes, so that recent ones stay dense. */
void recovery_point_on_position(struct recovery_point *point, uint64_t position, int64_t asked_ms)
{
    if (position == 0)
        return;
    while (point->sample_count > 0 && point->samples[point->sample_count - 1].position >= position)
        point->sample_count--;
    if (point->sample_count == RECOVERY_SAMPLES_MAX) {
        point->sample_count /= 2;
        for (size_t i = 0; i < point->sample_count; i++)
            point->samples[i] = point->samples[2 * i];
    }
    point->samples[point->sample_count++] = (struct position_sample){position, asked_ms};
}

void recovery_point_on_cluster(struct recovery_point *point,
                               const struct msg_cluster_reply *cluster, uint32_t bucket_count,
                               int64_t now_ms, uint64_t wall_ms)
{
    const struct coverage coverage = find_coverage(cluster, bucket_count);
    const uint64_t cut = coverage.cut;
    if (cut == 0 || (point->state == RECOVERY_KNOWN && cut < point->cut))
        go_by_cut(point, cut, now_ms, wall_ms);
    if (cut == 0 || !coverage.is_complete)
        return;
    go_by_samples(point, cut, now_ms - (int64_t)coverage.lag_ms);
    if (point->state != RECOVERY_KNOWN && now_ms - point->at_ms >= FIRST_SAMPLE_MS_MAX)
        go_by_cut(point, cut, now_ms, wall_ms);
}

static struct coverage find_coverage(const struct msg_cluster_reply *cluster, uint32_t bucket_count)
{
    struct coverage coverage = {.cut = archive_is_split(cluster) ? 0 : UINT64_MAX,
                                .is_complete = true};
    struct rec_report_node node;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        const struct rec_gossip_note note = gossip_note_of(node.note);
        if (!node.alive)
            continue;
        coverage.lag_ms = max_u64(coverage.lag_ms, note.lag_ms);
    }
    for (uint32_t i = 0; i < bucket_count; i++) {
        struct rec_shipped_bucket bucket = {0};
        const bool is_reported =
            archive_find_bucket(cluster, i, &bucket) && bucket.state != ARCHIVE_STARTING;
        coverage.is_complete &= is_reported && !bucket.is_unreadable;
        if (is_reported)
            coverage.cut = min_u64(coverage.cut, bucket.position);
    }
    return coverage;
}

/* Sets the point from the time in the cut's position. Positions may be ahead of the clock, so the
 * result is no later than the point so far, or else the first sample. */
static void go_by_cut(struct recovery_point *point, uint64_t cut, int64_t now_ms, uint64_t wall_ms)
{
    if (cut < POSITION_FLOOR) {
        if (point->state == RECOVERY_KNOWN)
            point->at_ms = now_ms;
        point->state = RECOVERY_NONE;
        return;
    }
    const int64_t age_ms = (int64_t)wall_ms - (int64_t)(cut / POSITIONS_PER_MS);
    const int64_t limit_ms = point->state == RECOVERY_KNOWN ? point->at_ms
                             : point->sample_count > 0      ? point->samples[0].at_ms
                                                            : now_ms;
    point->at_ms = earlier(now_ms - age_ms, limit_ms);
    point->state = RECOVERY_KNOWN;
    point->cut = cut;
}

/* Advances the point to the latest sample that the cut has reached, but not beyond limit_ms, and
 * drops the samples up to that one. */
static void go_by_samples(struct recovery_point *point, uint64_t cut, int64_t limit_ms)
{
    unsigned reached = 0;
    while (reached < point->sample_count && point->samples[reached].position <= cut)
        reached++;
    if (reached == 0)
        return;
    const int64_t at_ms = earlier(point->samples[reached - 1].at_ms, limit_ms);
    if (point->state != RECOVERY_KNOWN || at_ms > point->at_ms)
        point->at_ms = at_ms;
    point->state = RECOVERY_KNOWN;
    point->cut = cut;
    point->sample_count -= reached;
    memmove(point->samples, point->samples + reached, point->sample_count * sizeof *point->samples);
}

/* Tests two checks of the health of the archive, a copy of the store's logs (buckets) in object
 * storage, in virtual time. A position is an event's number in the global order, and about its time
 * in nanoseconds. A cut is a position up to which a bucket is archived.
 *
 * The *recovery point* is the newest moment whose acknowledged events a restore would have. A node
 * computes it from the store's positions over time, and from the position of the latest consistent
 * cut that each bucket's leader reports as archived. It is the time of the latest sample of the
 * store's position (recovery_point_on_position) that all cuts reach. Where no sample fits, the time
 * in the lowest cut itself counts. The tests have two buckets.
 *
 * The peer check reads back a sample object that another node has uploaded. The archive is *split*
 * if the nodes turn out to use different keys or storages, so that no restore gets all buckets. */
#include "archived/core/peer.h"
#include "common/position.h"
#include "proto/recovery_point.h"
#include "tests/unit/run.h"

#define WALL_MS UINT64_C(1800000000000) /* the wall clock at the monotonic time 0 */
#define DAY_MS  86400000

/* The report of one bucket's leader. Node i leads bucket i. lag_ms is how long its entries have
 * waited for their upload, and the point stays that far behind. */
struct leader {
    uint64_t position, lag_ms;
    bool is_away, is_unreadable, is_split;
};

static uint64_t position_at(int64_t ms)
{
    return (WALL_MS + (uint64_t)ms) * POSITIONS_PER_MS;
}

static void tell(struct recovery_point *point, int64_t now_ms, struct leader one,
                 struct leader other)
{
    const struct leader leaders[] = {one, other};
    struct buf nodes = {0};
    for (unsigned i = 0; i < 2; i++) {
        struct buf bucket = {0};
        struct buf checks = {0};
        struct buf note = {0};
        rec_pack_shipped_bucket(
            &bucket, &(struct rec_shipped_bucket){.bucket = i,
                                                  .state = ARCHIVE_SHIPS,
                                                  .position = leaders[i].position,
                                                  .is_unreadable = leaders[i].is_unreadable});
        rec_pack_archive_checks(&checks,
                                &(struct rec_archive_checks){.is_split = leaders[i].is_split});
        rec_pack_gossip_note(&note, &(struct rec_gossip_note){.lag_ms = leaders[i].lag_ms,
                                                              .buckets = buf_span(&bucket),
                                                              .checks = buf_span(&checks)});
        rec_pack_report_node(&nodes, &(struct rec_report_node){.node = i,
                                                               .alive = !leaders[i].is_away,
                                                               .note = buf_span(&note)});
        buf_release(&bucket);
        buf_release(&checks);
        buf_release(&note);
    }
    recovery_point_on_cluster(point, &(struct msg_cluster_reply){.nodes = buf_span(&nodes)}, 2,
                              now_ms, WALL_MS + (uint64_t)now_ms);
    buf_release(&nodes);
}

/* Returns the recovery point of a fully archived store whose last event is a day old. The point is
 * at 1000 ms, and *ret_leader is the report of both leaders. */
static struct recovery_point idle_point(struct leader *ret_leader)
{
    struct recovery_point point;
    *ret_leader = (struct leader){.position = position_at(-DAY_MS)};
    recovery_point_init(&point, 0);
    tell(&point, 500, *ret_leader, *ret_leader);
    ck_assert_int_eq(point.state, RECOVERY_UNKNOWN);
    recovery_point_on_position(&point, ret_leader->position, 1000);
    tell(&point, 1100, *ret_leader, *ret_leader);
    ck_assert(point.state == RECOVERY_KNOWN && point.at_ms == 1000);
    return point;
}

/* Only 16 samples are kept, so the point may be some seconds before the cut. */
START_TEST(the_point_waits_for_the_slowest_bucket)
{
    struct leader idle;
    struct recovery_point point = idle_point(&idle);
    const struct leader ahead = {.position = position_at(90000)};
    for (int64_t ms = 2000; ms <= 90000; ms += 1000)
        recovery_point_on_position(&point, position_at(ms), ms);
    tell(&point, 90100, ahead, idle);
    ck_assert_int_eq(point.at_ms, 1000);
    tell(&point, 90200, ahead, (struct leader){.position = position_at(88500)});
    ck_assert(point.at_ms > 80000 && point.at_ms <= 88000);
    tell(&point, 90300, ahead, ahead);
    ck_assert_int_eq(point.at_ms, 90000);
}
END_TEST

START_TEST(the_point_stands_still_without_proof)
{
    struct leader idle;
    struct recovery_point point = idle_point(&idle);
    const struct leader doubtful[] = {{.position = idle.position, .is_away = true},
                                      {.position = idle.position, .is_unreadable = true},
                                      {.position = idle.position, .lag_ms = 8100}};
    recovery_point_on_position(&point, idle.position, 9000);
    tell(&point, 9100, idle, doubtful[_i]);
    ck_assert(point.state == RECOVERY_KNOWN && point.at_ms == 1000);
}
END_TEST

/* A split archive, or a bucket without a cut, can't be restored (RECOVERY_NONE). at_ms is then when
 * that began. */
START_TEST(the_point_goes_back_with_the_cut)
{
    struct leader idle;
    struct recovery_point point = idle_point(&idle);
    const struct leader away = {.is_away = true};
    tell(&point, 2000, away, (struct leader){.position = position_at(-2 * (int64_t)DAY_MS)});
    ck_assert(point.state == RECOVERY_KNOWN && point.at_ms == -2 * (int64_t)DAY_MS);
    tell(&point, 3000, idle, (struct leader){.position = idle.position, .is_split = true});
    tell(&point, 4000, idle, (struct leader){0});
    ck_assert(point.state == RECOVERY_NONE && point.at_ms == 3000);
}
END_TEST

/* A node waits 15 s for a sample that the cuts reach. */
START_TEST(a_node_that_starts_beside_an_outdated_archive_goes_by_its_cut)
{
    struct recovery_point point;
    const struct leader behind = {.position = position_at(-DAY_MS)};
    recovery_point_init(&point, 0);
    recovery_point_on_position(&point, position_at(0), 1000);
    tell(&point, 20000, behind, behind);
    ck_assert(point.state == RECOVERY_KNOWN && point.at_ms == -DAY_MS);
}
END_TEST

static void offer(struct peer_check *check, uint64_t node, const struct object_name *name)
{
    char text[OBJECT_NAME_SIZE];
    struct buf checks = {0};
    object_name_print(name, text);
    rec_pack_archive_checks(&checks, &(struct rec_archive_checks){.sample = span_str(text)});
    peer_on_reply(check,
                  &(struct msg_archive_reply){.peer = node, .peer_checks = buf_span(&checks)});
    buf_release(&checks);
}

/* Reads are at least 12 intervals apart, and use an eighth of the budget, here a byte per ms. A
 * corrupt sample shows that the storage is shared. A missing one may have been merged, so it splits
 * the archive only if no listed object has a higher number and ends no earlier. The result for node
 * 1 is ignored once node 2 is the peer. */
START_TEST(only_another_key_or_storage_splits_the_archive)
{
    struct peer_check check = {
        .config = {.interval_ms = 5000, .bytes_per_s = 8000, .bucket_count = 1}};
    struct listing listing = {0};
    const struct peer_result missing = {.damage = DAMAGE_MISSING, .listing = &listing};
    ck_assert(peer_due_ms(&check) == INT64_MAX);
    offer(&check, 1, &(struct object_name){.after = 8, .last = 9, .number = 5});
    const struct peer_sample sample = check.sample;
    peer_on_result(&check, &sample, &(struct peer_result){.damage = DAMAGE_OTHER_KEY}, 0);
    ck_assert(check.is_split && strstr(check.error, "node 1 are under another key") != NULL);
    peer_on_result(&check, &sample, &(struct peer_result){.error = "503"}, 0);
    ck_assert(check.is_split && peer_due_ms(&check) == 60000);
    peer_on_result(&check, &sample,
                   &(struct peer_result){.damage = DAMAGE_CORRUPT, .bytes = 100000}, 0);
    ck_assert(!check.is_split && check.error[0] == '\0' && peer_due_ms(&check) == 100000);
    listing_insert(&listing, &(struct listed){.name = {.last = 8, .number = 7}});
    listing_insert(&listing, &(struct listed){.name = {.last = 9, .number = 4}});
    listing_insert(&listing, &(struct listed){.name = {.last = 8, .number = 4}});
    peer_on_result(&check, &sample, &missing, 0);
    ck_assert(check.is_split);
    offer(&check, 2, &sample.name);
    peer_on_result(&check, &sample, &missing, 0);
    ck_assert(!check.is_split);
    listing_insert(&listing, &(struct listed){.name = {.last = 9, .number = 6}});
    peer_on_result(&check, &check.sample, &missing, 0);
    ck_assert(!check.is_split);
    listing_release(&listing);
}
END_TEST

START_TEST(a_peer_is_reported_as_unreadable_after_three_failures_in_a_row)
{
    struct peer_check check = {.config = {.bytes_per_s = 8000, .bucket_count = 1}};
    const struct object_name name = {.last = 9};
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; i < 3; i++) {
            ck_assert_str_eq(check.error, "");
            offer(&check, 1, &name);
            peer_on_result(&check, &check.sample, &(struct peer_result){.error = "503"}, 0);
        }
        ck_assert_str_eq(check.error, "can't read the objects of node 1: 503");
        peer_on_result(&check, &check.sample, &(struct peer_result){0}, 0);
    }
}
END_TEST

/* A range can't begin after its end, and the sample's bucket, 0, must exist. INT64_MAX means
 * never. */
START_TEST(only_a_valid_sample_is_read_and_only_with_a_budget)
{
    static const struct {
        uint64_t after, bytes_per_s;
        uint32_t bucket_count;
        int64_t due_ms;
    } rows[] = {{9, 1, 1, 0}, {10, 1, 1, INT64_MAX}, {9, 0, 1, INT64_MAX}, {9, 1, 0, INT64_MAX}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct peer_check check = {
            .config = {.bytes_per_s = rows[i].bytes_per_s, .bucket_count = rows[i].bucket_count}};
        offer(&check, 1, &(struct object_name){.after = rows[i].after, .last = 9});
        ck_assert_int_eq(peer_due_ms(&check), rows[i].due_ms);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_health");
    tcase_add_test(tcase, the_point_waits_for_the_slowest_bucket);
    tcase_add_loop_test(tcase, the_point_stands_still_without_proof, 0, 3);
    tcase_add_test(tcase, the_point_goes_back_with_the_cut);
    tcase_add_test(tcase, a_node_that_starts_beside_an_outdated_archive_goes_by_its_cut);
    tcase_add_test(tcase, only_another_key_or_storage_splits_the_archive);
    tcase_add_test(tcase, a_peer_is_reported_as_unreadable_after_three_failures_in_a_row);
    tcase_add_test(tcase, only_a_valid_sample_is_read_and_only_with_a_budget);
    return run_case(tcase);
}

/* Tests how a node without data starts, as one table: each row has the settings, the facts, and the
 * verdict. Settings are words of the form KEY=VALUE, and all other keys are unset. */
#include <string.h>

#include "common/data_format.h"
#include "common/generation.h"
#include "supervisor/node/first_start.h"
#include "tests/unit/run.h"

#define SECRET    " cluster.secret=0123456789abcdef"
#define ORIGINAL  " network.peers=a:1,b:1,c:1 node.index=1" SECRET
#define MULTICAST " network.mdns=true node.count=3 node.index=0" SECRET
#define LATER     " network.peers=a:1 node.index=3" SECRET
#define ONE_PEER  " network.peers=a:1 node.index=0"
#define ARCHIVE   " archive.url=/vault"
#define FORBIDDEN " cluster.bootstrap=false"

/* The hello of a node of three that has data. */
#define HELLO(buckets, ...)                                                                        \
    (&(const struct msg_peer_hello){.node_count = 3,                                               \
                                    .bucket_count = (buckets),                                     \
                                    .partition_count = 32,                                         \
                                    .replication_factor = 3,                                       \
                                    .has_data = true,                                              \
                                    __VA_ARGS__})
#define BORN(buckets)     HELLO(buckets, .generation = GENERATION_INITIAL)
#define RESTORED(buckets) HELLO(buckets, .generation = 7)
#define SPLIT(buckets)    HELLO(buckets, .generation = 7, .parent_generation = 1)
#define OTHER(nodes, partitions, replicas, data)                                                   \
    (&(const struct msg_peer_hello){.node_count = (nodes),                                         \
                                    .bucket_count = 8,                                             \
                                    .partition_count = (partitions),                               \
                                    .replication_factor = (replicas),                              \
                                    .has_data = (data),                                            \
                                    .generation = 7})
#define SOLE(list)                                                                                 \
    (&(const struct msg_peer_hello){.node_count = 3,                                               \
                                    .bucket_count = 8,                                             \
                                    .partition_count = 32,                                         \
                                    .replication_factor = 1,                                       \
                                    .has_data = true,                                              \
                                    .generation = GENERATION_INITIAL,                              \
                                    .listed = (list)})

static const struct row {
    const char *settings;
    struct first_start_facts facts;
    enum first_start verdict;
} rows[] = {
    /* A single node */
    {"", {.holding = HOLDS_NOTHING}, START_BOOTSTRAP},
    {FORBIDDEN, {.holding = HOLDS_NOTHING}, START_WAIT},
    {ARCHIVE, {.archive = ARCHIVE_PREFIX_UNKNOWN}, START_WAIT},
    {ARCHIVE, {.archive = ARCHIVE_PREFIX_USED}, START_WAIT},
    {ARCHIVE, {.archive = ARCHIVE_PREFIX_EMPTY}, START_BOOTSTRAP},
    {ARCHIVE FORBIDDEN, {.archive = ARCHIVE_PREFIX_EMPTY}, START_WAIT},
    {FORBIDDEN ARCHIVE, {.holding = HOLDS_DATA, .archive = ARCHIVE_PREFIX_USED}, START_AS_IS},

    /* Node 0 with one peer */
    {ONE_PEER, {.only_peer = PRESENCE_SILENT}, START_BOOTSTRAP},
    {ONE_PEER, {.only_peer = PRESENCE_WAITS}, START_BOOTSTRAP},
    {ONE_PEER, {.only_peer = PRESENCE_RUNS}, START_REFUSE},
    {ONE_PEER, {.only_peer = PRESENCE_EMPTY_MEMBER}, START_REFUSE},
    {ONE_PEER, {.only_peer = PRESENCE_STRANGER}, START_REFUSE},
    {ONE_PEER ARCHIVE, {.only_peer = PRESENCE_RUNS, .archive = ARCHIVE_PREFIX_EMPTY}, START_REFUSE},
    {ONE_PEER FORBIDDEN, {.only_peer = PRESENCE_SILENT}, START_WAIT},
    {ONE_PEER FORBIDDEN, {.only_peer = PRESENCE_WAITS}, START_WAIT},
    {ONE_PEER FORBIDDEN, {.only_peer = PRESENCE_RUNS}, START_JOIN},
    {ONE_PEER FORBIDDEN, {.only_peer = PRESENCE_EMPTY_MEMBER}, START_JOIN},
    {ONE_PEER FORBIDDEN, {.only_peer = PRESENCE_STRANGER}, START_REFUSE},
    {ONE_PEER FORBIDDEN SECRET " node.count=3", {.only_peer = PRESENCE_SILENT}, START_JOIN},
    {ONE_PEER FORBIDDEN SECRET " replication.factor=3", {.only_peer = PRESENCE_SILENT}, START_JOIN},
    {ONE_PEER, {.holding = HOLDS_DATA, .only_peer = PRESENCE_RUNS}, START_AS_IS},

    /* A later member */
    {LATER, {.holding = HOLDS_NOTHING}, START_JOIN},
    {LATER FORBIDDEN ARCHIVE, {.archive = ARCHIVE_PREFIX_USED}, START_JOIN},
    {LATER, {.peers_have_logs = true, .refused = RESTORED(4)}, START_JOIN},
    {LATER, {.holding = HOLDS_DATA}, START_AS_IS},

    /* An original member */
    {ORIGINAL, {.holding = HOLDS_NOTHING}, START_BOOTSTRAP},
    {MULTICAST, {.holding = HOLDS_NOTHING}, START_BOOTSTRAP},
    {ORIGINAL, {.only_peer = PRESENCE_RUNS}, START_BOOTSTRAP},
    {ORIGINAL FORBIDDEN, {.holding = HOLDS_NOTHING}, START_WAIT},
    {ORIGINAL FORBIDDEN, {.peers_have_logs = true}, START_BOOTSTRAP},
    {ORIGINAL ARCHIVE, {.archive = ARCHIVE_PREFIX_USED}, START_WAIT},
    {ORIGINAL ARCHIVE, {.archive = ARCHIVE_PREFIX_USED, .peers_have_logs = true}, START_BOOTSTRAP},
    {ORIGINAL FORBIDDEN, {.holding = HOLDS_NO_LOG}, START_AS_IS},

    /* Following a bucket count */
    {ORIGINAL, {.holding = HOLDS_NO_LOG, .refused = BORN(1)}, START_FOLLOW},
    {MULTICAST, {.holding = HOLDS_NO_LOG, .refused = BORN(8)}, START_FOLLOW},
    {ORIGINAL FORBIDDEN ARCHIVE, {.refused = BORN(8)}, START_FOLLOW},
    {ORIGINAL, {.holding = HOLDS_NO_LOG, .refused = BORN(4)}, START_AS_IS},
    {ORIGINAL, {.holding = HOLDS_NO_EVENT, .refused = BORN(8)}, START_AS_IS},
    {ORIGINAL " bucket.count=4", {.holding = HOLDS_NO_LOG, .refused = BORN(8)}, START_AS_IS},
    {ORIGINAL " bucket.count=4", {.holding = HOLDS_NO_LOG, .refused = BORN(1)}, START_AS_IS},
    {ORIGINAL " replication.factor=1", {.refused = SOLE(0)}, START_FOLLOW},
    {ORIGINAL FORBIDDEN " replication.factor=1", {.refused = SOLE(0)}, START_WAIT},
    {ORIGINAL FORBIDDEN " replication.factor=1", {.refused = SOLE(1)}, START_FOLLOW},

    /* Following a split */
    {ORIGINAL, {.holding = HOLDS_NO_LOG, .refused = SPLIT(2)}, START_FOLLOW},
    {ORIGINAL, {.holding = HOLDS_NO_LOG, .refused = SPLIT(4)}, START_FOLLOW},
    {ORIGINAL " bucket.count=1", {.holding = HOLDS_NO_LOG, .refused = SPLIT(8)}, START_FOLLOW},
    {ORIGINAL " bucket.count=16", {.holding = HOLDS_NO_LOG, .refused = SPLIT(8)}, START_AS_IS},
    {ORIGINAL, {.holding = HOLDS_NO_EVENT, .refused = SPLIT(8)}, START_AS_IS},
    {ORIGINAL, {.holding = HOLDS_NO_EVENT, .refused = SPLIT(2)}, START_AS_IS},
    {ORIGINAL, {.holding = HOLDS_DATA, .refused = SPLIT(8)}, START_AS_IS},

    /* Following a restore */
    {ORIGINAL, {.holding = HOLDS_NO_EVENT, .refused = RESTORED(4)}, START_FOLLOW},
    {ORIGINAL, {.holding = HOLDS_NO_EVENT, .refused = RESTORED(1)}, START_FOLLOW},
    {ORIGINAL, {.holding = HOLDS_DATA, .refused = RESTORED(4)}, START_AS_IS},
    {ORIGINAL " bucket.count=16", {.holding = HOLDS_NO_LOG, .refused = RESTORED(8)}, START_AS_IS},
    {ORIGINAL " bucket.count=4", {.holding = HOLDS_NO_EVENT, .refused = RESTORED(8)}, START_FOLLOW},

    /* Peers that are no model */
    {ORIGINAL FORBIDDEN, {.refused = OTHER(3, 32, 3, true)}, START_FOLLOW},
    {ORIGINAL FORBIDDEN, {.refused = OTHER(3, 32, 3, false)}, START_WAIT},
    {ORIGINAL FORBIDDEN, {.refused = OTHER(5, 32, 3, true)}, START_WAIT},
    {ORIGINAL FORBIDDEN, {.refused = OTHER(3, 64, 3, true)}, START_WAIT},
    {ORIGINAL FORBIDDEN, {.refused = OTHER(3, 32, 2, true)}, START_WAIT},
    {ORIGINAL FORBIDDEN, {.refused = HELLO(8, .format = DATA_FORMAT + 1)}, START_WAIT},
    {"", {.holding = HOLDS_NO_EVENT, .refused = OTHER(1, 32, 1, true)}, START_AS_IS},

    /* Clearing */
    {"", {.holding = HOLDS_PROVISIONAL, .bucket_count = 1}, START_AS_IS},
    {"bucket.count=4", {.holding = HOLDS_PROVISIONAL, .bucket_count = 4}, START_AS_IS},
    {"bucket.count=1", {.holding = HOLDS_PROVISIONAL, .bucket_count = 4}, START_CLEAR},
    {ARCHIVE, {.holding = HOLDS_PROVISIONAL, .bucket_count = 4}, START_CLEAR},
    {ONE_PEER, {.holding = HOLDS_PROVISIONAL, .bucket_count = 4}, START_CLEAR},
    {FORBIDDEN, {.holding = HOLDS_PROVISIONAL, .bucket_count = 4}, START_CLEAR},
    {MULTICAST, {.holding = HOLDS_PROVISIONAL, .bucket_count = 4}, START_CLEAR},
    {LATER, {.holding = HOLDS_PROVISIONAL, .bucket_count = 4}, START_CLEAR},
    {ARCHIVE ONE_PEER FORBIDDEN " bucket.count=1", {.holding = HOLDS_UNUSED}, START_AS_IS},
    {ORIGINAL, {.holding = HOLDS_UNUSED}, START_CLEAR},
    {LATER, {.holding = HOLDS_UNUSED}, START_CLEAR},
    {ORIGINAL, {.holding = HOLDS_DATA}, START_AS_IS},
};

static void configure(struct config *config, const char *settings)
{
    struct buf error = {0};
    char *words = strdup(settings);
    char *rest = NULL;
    config_init(config);
    for (char *key = strtok_r(words, " ", &rest); key != NULL; key = strtok_r(NULL, " ", &rest)) {
        char *value = strchr(key, '=');
        *value++ = '\0';
        ck_assert_int_eq(config_set(config, key, value, "the test", &error), ERR_OK);
    }
    ck_assert_msg(config_finish(config, &error) == ERR_OK, "%.*s", (int)error.len, error.ptr);
    free(words);
}

START_TEST(each_row_has_its_verdict)
{
    for (unsigned i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct config config;
        struct first_start_facts facts = rows[i].facts;
        struct msg_peer_hello hello;
        configure(&config, rows[i].settings);
        if (facts.refused != NULL) {
            hello = *facts.refused;
            hello.log_id = uuid_of_cluster(span_str(config.cluster.name));
            facts.refused = &hello;
        }
        const enum first_start verdict = first_start_decide(&config, &facts);
        ck_assert_msg(verdict == rows[i].verdict, "row %u (%s): expected %d, got %d", i,
                      rows[i].settings, rows[i].verdict, verdict);
        config_release(&config);
    }
}
END_TEST

/* A store that began as a single node has a random id, which no member of a new cluster has. */
START_TEST(a_member_without_events_follows_a_restored_store_that_was_split_since)
{
    struct config config;
    struct msg_peer_hello hello = *SPLIT(8);
    hello.log_id.bytes[0] = 1;
    configure(&config, ORIGINAL);
    const struct first_start_facts facts = {.holding = HOLDS_NO_EVENT, .refused = &hello};
    ck_assert_int_eq(first_start_decide(&config, &facts), START_FOLLOW);
    config_release(&config);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("first_start");
    tcase_add_test(tcase, each_row_has_its_verdict);
    tcase_add_test(tcase, a_member_without_events_follows_a_restored_store_that_was_split_since);
    return run_case(tcase);
}

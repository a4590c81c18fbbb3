/* Tests the rows of `sierradb deletions`, which are made from the records in `$deletions`, the
 * stream in which each partition logs its deletions. A bucket is the Raft group that holds a
 * partition. Erased content is shown as gone only when every replica of its bucket reports an
 * `erased_idx` that reaches the erasure's log entry. A row also shows a command that repeats the
 * deletion, and deletes no more. A *receipt* is the number by which an erasure is compared with
 * that progress. */
#include "proto/deletion.h"
#include "proto/gossip_note.h"
#include "proto/receipts.h"
#include "supervisor/client/deletion_row.h"
#include "supervisor/operator/repeat.h"
#include "tests/unit/run.h"

/* The erasure is entry 812 of bucket 1, and node 0 has carried it out. A row has node 1's report. A
 * replica that is moving (`change`) counts, too, and a node with `holds_unknown` may have one that
 * isn't reported. Partition 3 is in bucket 1 of 2. */
static const struct {
    struct rec_report_node node;
    struct rec_report_replica replica;
    const char *text;
} cases[] = {
    {{.alive = true}, {.bucket = 1, .alive = true, .erased_idx = 812}, "gone"},
    {{.alive = true}, {.bucket = 1, .alive = true, .erased_idx = 811}, "waits: node 1"},
    {{.alive = true}, {.bucket = 1, .erased_idx = 900}, "waits: node 1"},
    {{.alive = true}, {.bucket = 1, .alive = true, .change = COPY_GOES}, "waits: node 1"},
    {{.alive = true}, {.bucket = 1, .alive = true, .change = COPY_COMES}, "waits: node 1"},
    {{.alive = false}, {.bucket = 1, .erased_idx = 900}, "waits: node 1 is unreachable"},
    {{.alive = false}, {.bucket = 0}, "gone"},
    {{.removed = 1}, {.bucket = 1}, "gone"},
    {{.removed = 1, .alive = true}, {.bucket = 1, .alive = true}, "waits: node 1"},
    {{.holds_unknown = 1}, {.bucket = 0}, "waits: node 1 is unreachable"},
};

/* Packs a node whose note says that it has no archive. */
static void pack_node(struct buf *nodes, struct rec_report_node node)
{
    struct buf note = {0};
    rec_pack_gossip_note(&note, &(struct rec_gossip_note){0});
    node.note = buf_span(&note);
    rec_pack_report_node(nodes, &node);
    buf_release(&note);
}

START_TEST(every_copy_counts)
{
    const struct deletion_event event = {
        .partition = 3,
        .payload = span_str("{\"command\":\"XDEL\"}"),
        .metadata = span_str("{\"entry\":812,\"streams\":[{\"stream\":\"a\",\"erased\":[3]}]}")};
    struct rec_report_node node = cases[_i].node;
    struct rec_report_replica replica = cases[_i].replica;
    struct buf nodes = {0};
    struct buf replicas = {0};
    struct buf text = {0};
    json_t *rows = json_array();
    node.node = replica.node = 1;
    pack_node(&nodes, (struct rec_report_node){.alive = true});
    pack_node(&nodes, node);
    rec_pack_report_replica(
        &replicas, &(struct rec_report_replica){.bucket = 1, .alive = true, .erased_idx = 900});
    rec_pack_report_replica(&replicas, &replica);
    ck_assert(deletion_rows_add(rows, &event, NULL));
    deletion_row_judge(
        json_array_get(rows, 0),
        &(struct msg_cluster_reply){.nodes = buf_span(&nodes), .replicas = buf_span(&replicas)}, 2);
    deletion_row_print_disk(json_array_get(rows, 0), &text);
    buf_append_zeros(&text, 1);
    ck_assert_str_eq((char *)text.ptr, cases[_i].text);
    json_decref(rows);
    buf_release(&nodes);
    buf_release(&replicas);
    buf_release(&text);
}
END_TEST

/* Node 1 has carried out the erasure, or has no replica. Only its note tells whether it has an
 * archive, and a netd that has just started has none. */
static const struct {
    bool is_alive, has_note, has_replica;
    const char *state;
} notes[] = {
    {true, true, true, "gone"},
    {true, false, true, "waits"},
    {true, false, false, "waits"},
    {false, false, false, "gone"},
};

START_TEST(a_missing_note_is_no_proof_that_there_is_no_archive)
{
    struct buf note = {0};
    struct buf nodes = {0};
    struct buf replicas = {0};
    json_t *row = json_pack("{s:i, s:i, s:i}", "partition", 0, "entry", 812, "erased_below", 1);
    if (notes[_i].has_note)
        rec_pack_gossip_note(&note, &(struct rec_gossip_note){0});
    pack_node(&nodes, (struct rec_report_node){.alive = true});
    rec_pack_report_node(
        &nodes,
        &(struct rec_report_node){.node = 1, .alive = notes[_i].is_alive, .note = buf_span(&note)});
    for (uint64_t node = 0; node <= notes[_i].has_replica; node++)
        rec_pack_report_replica(&replicas, &(struct rec_report_replica){
                                               .node = node, .alive = true, .erased_idx = 900});
    deletion_row_judge(
        row,
        &(struct msg_cluster_reply){.nodes = buf_span(&nodes), .replicas = buf_span(&replicas)}, 1);
    ck_assert_str_eq(json_string_value(json_object_get(row, "on_disk")), notes[_i].state);
    json_decref(row);
    buf_release(&note);
    buf_release(&nodes);
    buf_release(&replicas);
}
END_TEST

/* Node 0 leads the bucket, and has erased the content in its storage. Node 1 leads nothing. */
static const struct {
    bool is_alive, sees_another_storage;
    const char *state;
} storages[] = {
    {true, false, "gone"},
    {true, true, "waits"},
    {false, true, "gone"},
};

START_TEST(no_erasure_is_gone_while_the_nodes_use_different_storages)
{
    struct buf parts[6] = {0};
    struct buf *shipped = &parts[0], *checks = &parts[1], *own = &parts[2], *other = &parts[3];
    struct buf *nodes = &parts[4], *replicas = &parts[5];
    json_t *row = json_pack("{s:i, s:i, s:i}", "partition", 0, "entry", 812, "erased_below", 1);
    rec_pack_shipped_bucket(shipped, &(struct rec_shipped_bucket){.erased_idx = 900});
    rec_pack_archive_checks(
        checks, &(struct rec_archive_checks){.is_split = storages[_i].sees_another_storage});
    rec_pack_gossip_note(own,
                         &(struct rec_gossip_note){.archives = true, .buckets = buf_span(shipped)});
    rec_pack_gossip_note(other,
                         &(struct rec_gossip_note){.archives = true, .checks = buf_span(checks)});
    rec_pack_report_node(nodes, &(struct rec_report_node){.alive = true, .note = buf_span(own)});
    rec_pack_report_node(nodes, &(struct rec_report_node){.node = 1,
                                                          .alive = storages[_i].is_alive,
                                                          .note = buf_span(other)});
    rec_pack_report_replica(replicas,
                            &(struct rec_report_replica){.alive = true, .erased_idx = 900});
    deletion_row_judge(
        row, &(struct msg_cluster_reply){.nodes = buf_span(nodes), .replicas = buf_span(replicas)},
        1);
    ck_assert_str_eq(json_string_value(json_object_get(row, "on_disk")), storages[_i].state);
    json_decref(row);
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        buf_release(&parts[i]);
}
END_TEST

/* Node 0 has the erasure's bucket, whose last inherited erasure is `divided_idx`. Node 1 has only
 * the other bucket, which reports 0 until it has carried out its heritage. */
static const struct {
    uint64_t divided_idx;
    struct rec_report_node node;
    uint64_t erased_idx;
    const char *text;
} siblings[] = {
    {812, {.node = 1, .alive = true}, 0, "waits: node 1"},
    {812, {.node = 1, .alive = true}, 5, "gone"},
    {811, {.node = 1, .alive = true}, 0, "gone"},
    {812, {.node = 1}, 0, "waits: node 1 is unreachable"},
    {812, {.node = 1}, 5, "gone"},
    {812, {.node = 1, .removed = 1}, 0, "gone"},
};

START_TEST(an_inherited_erasure_waits_for_the_other_buckets)
{
    struct buf nodes = {0};
    struct buf replicas = {0};
    struct buf text = {0};
    json_t *row = json_pack("{s:i, s:i, s:i}", "partition", 3, "entry", 812, "erased_below", 1);
    pack_node(&nodes, (struct rec_report_node){.alive = true});
    pack_node(&nodes, siblings[_i].node);
    rec_pack_report_replica(&replicas,
                            &(struct rec_report_replica){.bucket = 1,
                                                         .alive = true,
                                                         .erased_idx = 900,
                                                         .divided_idx = siblings[_i].divided_idx});
    rec_pack_report_replica(&replicas,
                            &(struct rec_report_replica){.node = 1,
                                                         .alive = siblings[_i].node.alive,
                                                         .erased_idx = siblings[_i].erased_idx});
    deletion_row_judge(
        row,
        &(struct msg_cluster_reply){.nodes = buf_span(&nodes), .replicas = buf_span(&replicas)}, 2);
    deletion_row_print_disk(row, &text);
    buf_append_zeros(&text, 1);
    ck_assert_str_eq((char *)text.ptr, siblings[_i].text);
    json_decref(row);
    buf_release(&nodes);
    buf_release(&replicas);
    buf_release(&text);
}
END_TEST

/* A division of the log has moved the erasure with the receipt 403 to the idx 92, or up to 500. A
 * receipt is normally the log index, but a division into more buckets renumbers the log. receipt_of
 * gets an index, that of the last erasure which the division has moved, and the bucket count. It is
 * 0 below that mark, and from there on lies above all receipts from before the division. */
START_TEST(a_divided_log_confirms_old_receipts_only_with_its_last_mark)
{
    const uint64_t marked = _i == 0 ? 92 : 500;
    ck_assert_uint_eq(receipt_of(403, 0, 4), 403);
    ck_assert_uint_eq(receipt_of(marked - 1, marked, 4), 0);
    ck_assert_uint_ge(receipt_of(marked, marked, 4), RECEIPT_IDX_END);
    const uint64_t later = receipt_of(marked + 1000, marked, 4);
    ck_assert_uint_gt(later, receipt_of(marked + 999, marked, 4));
    ck_assert_uint_eq(receipt_idx(later), marked + 1000);
    ck_assert_uint_gt(receipt_of(3, 3, 8), later);
}
END_TEST

static const struct {
    const char *command, *stream, *rest, *text;
} records[] = {
    {"XDEL", "\"erased\":[3,5]", "", "XDEL q 3-1 5-1"},
    {"DEL", "\"first\":6,\"erased_below\":6", "", "DEL q"},
    {"UNLINK", "\"first\":6,\"erased_below\":6", "", "DEL q"},
    {"XTRIM", "\"first\":6", "", "XTRIM q MINID 6"},
    {"XDELEX", "\"erased\":[3]", "", "XDEL q 3-1"},
    {"XACKDEL", "\"first\":2,\"erased_below\":2", "", "XDELEX q IDS BELOW 2"},
    {"XDELEX", "\"first\":2,\"erased_below\":2,\"erased\":[4]", "",
     "XDELEX q IDS BELOW 2; XDEL q 4-1"},
    {"XCFGSET", "\"first\":0", ",\"max_len\":9,\"max_age\":0,\"acked\":false",
     "XCFGSET q MAXLEN 9"},
    {"XCFGSET", "\"first\":3", ",\"max_len\":0,\"max_age\":60,\"acked\":true",
     "XCFGSET q MAXAGE 60 ACKED"},
    {"XCFGSET", "\"first\":3", ",\"max_len\":0,\"max_age\":0,\"acked\":false", "XCFGSET q PERSIST"},
};

/* In a record, `first` is the stream's first version afterwards, `erased_below` says that all
 * earlier content is erased, and `erased` lists single versions. The event of version N has the id
 * "N-1". */
START_TEST(the_command_deletes_no_more_than_the_record)
{
    struct buf payload = {0};
    struct buf metadata = {0};
    struct buf text = {0};
    json_t *rows = json_array();
    buf_printf(&payload, "{\"command\":\"%s\"}", records[_i].command);
    buf_printf(&metadata, "{\"entry\":9,\"streams\":[{\"stream\":\"q\",%s}]%s}", records[_i].stream,
               records[_i].rest);
    const struct deletion_event event = {.payload = buf_span(&payload),
                                         .metadata = buf_span(&metadata)};
    ck_assert(deletion_rows_add(rows, &event, NULL));
    deletion_row_print_command(json_array_get(rows, 0), &text);
    buf_append_zeros(&text, 1);
    ck_assert_str_eq((char *)text.ptr, records[_i].text);
    json_decref(rows);
    buf_release(&payload);
    buf_release(&metadata);
    buf_release(&text);
}
END_TEST

START_TEST(no_command_has_more_ids_than_a_node_takes)
{
    struct buf versions = {0};
    struct buf text = {0};
    for (uint64_t version = 0; version <= DELETION_VERSIONS_MAX; version++)
        BUF_PUSH(uint64_t, &versions, version);
    repeat_print_erasure(&text, span_str("a;b"), 0, buf_span(&versions));
    buf_append_zeros(&text, 1);
    ck_assert_str_eq(strchr((char *)text.ptr, ';') - 7, " 9999-1; XDEL \"a\\x3bb\" 10000-1");
    buf_release(&versions);
    buf_release(&text);
}
END_TEST

/* The record lacks its entry and its command. */
START_TEST(nothing_is_guessed)
{
    const struct deletion_event event = {
        .payload = span_str("{}"),
        .metadata = span_str("{\"streams\":[{\"stream\":\"a\",\"erased\":[3]}]}")};
    json_t *rows = json_array();
    ck_assert(!deletion_rows_add(rows, &event, NULL));
    ck_assert_uint_eq(json_array_size(rows), 0);
    json_decref(rows);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("deletion_row");
    tcase_add_loop_test(tcase, every_copy_counts, 0, sizeof cases / sizeof *cases);
    tcase_add_loop_test(tcase, a_missing_note_is_no_proof_that_there_is_no_archive, 0,
                        sizeof notes / sizeof *notes);
    tcase_add_loop_test(tcase, no_erasure_is_gone_while_the_nodes_use_different_storages, 0,
                        sizeof storages / sizeof *storages);
    tcase_add_loop_test(tcase, an_inherited_erasure_waits_for_the_other_buckets, 0,
                        sizeof siblings / sizeof *siblings);
    tcase_add_loop_test(tcase, the_command_deletes_no_more_than_the_record, 0,
                        sizeof records / sizeof *records);
    tcase_add_loop_test(tcase, a_divided_log_confirms_old_receipts_only_with_its_last_mark, 0, 2);
    tcase_add_test(tcase, no_command_has_more_ids_than_a_node_takes);
    tcase_add_test(tcase, nothing_is_guessed);
    return run_case(tcase);
}

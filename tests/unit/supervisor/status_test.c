/* The tables of `sierradb status` and `sierradb cluster status`: aligned, whatever is missing. */
#include <stdlib.h>

#include "supervisor/files/escaped.h"
#include "supervisor/operator/cluster_status.h"
#include "supervisor/operator/status.h"
#include "tests/unit/run.h"

static void check_width(void (*print)(const json_t *, unsigned, struct buf *), unsigned columns,
                        const char *json, const char *expected)
{
    json_error_t problem;
    json_t *status = json_loads(json, 0, &problem);
    ck_assert_ptr_nonnull(status);
    struct buf out = {0};
    print(status, columns, &out);
    buf_append_zeros(&out, 1);
    ck_assert_str_eq((char *)out.ptr, expected);
    buf_release(&out);
    json_decref(status);
}

static void check_printed(void (*print)(const json_t *, unsigned, struct buf *), const char *json,
                          const char *expected)
{
    check_width(print, 0, json, expected);
}

static void check_table(const char *json, const char *expected)
{
    check_printed(status_print, json, expected);
}

START_TEST(rows_are_aligned)
{
    check_table(
        "{\"version\": \"9\", \"state\": \"up\", \"node\": 0, \"dir\": \"/d\","
        " \"client_address\": \"1.2.3.4:5\", \"processes\": ["
        "{\"name\": \"netd\", \"pid\": 7, \"state\": \"up\", \"uptime_ms\": 1250, \"restarts\": 0,"
        " \"rss_bytes\": 1048576},"
        "{\"name\": \"bucketd-10\", \"pid\": 123456, \"state\": \"starting\","
        " \"uptime_ms\": 3723000, \"restarts\": 12, \"events\": 1234567890,"
        " \"appends_per_s\": 99999.6, \"reads_per_s\": 0.2, \"rss_bytes\": 21474836480,"
        " \"link\": \"up\"},"
        "{\"name\": \"bucketd-3\", \"state\": \"down\", \"restarts\": 5, \"link\": \"down\"}]}",
        "sierradb 9, node 0: up, 1.2.3.4:5, data in /d\n"
        "PROCESS        PID  STATE     UPTIME  RESTARTS      EVENTS  APPENDS/S  READS/S    MEMORY  "
        "LINK\n"
        "netd             7  up          1.2s         0           -          -        -   1.0 MiB  "
        "-\n"
        "bucketd-10  123456  starting   1h02m        12  1234567890     100000        0  20.0 GiB  "
        "up\n"
        "bucketd-3        -  down           -         5           -          -        -         -  "
        "down\n");
}
END_TEST

START_TEST(an_answer_without_anything_prints)
{
    check_table("{}", "sierradb -, node 0: -, -, data in -\n"
                      "PROCESS  PID  STATE  UPTIME  RESTARTS  EVENTS  APPENDS/S  READS/S  MEMORY  "
                      "LINK\n");
}
END_TEST

START_TEST(replicas_have_columns_of_their_own)
{
    check_table(
        "{\"version\": \"9\", \"state\": \"up\", \"node\": 0, \"dir\": \"/d\","
        " \"client_address\": \"1.2.3.4:5\", \"processes\": ["
        "{\"name\": \"netd\", \"pid\": 7, \"state\": \"up\"},"
        "{\"name\": \"bucketd-1\", \"state\": \"up\", \"role\": \"follower\", \"term\": 12,"
        " \"leader\": 2, \"lag\": 1234, \"link\": \"up\"},"
        "{\"name\": \"bucketd-3\", \"state\": \"up\", \"role\": \"candidate\", \"term\": 3,"
        " \"link\": \"up\"}], \"waits_for\": [\"bucketd-3 isn't in sync yet\"]}",
        "sierradb 9, node 0: up, 1.2.3.4:5, data in /d\n"
        "PROCESS    PID  STATE  UPTIME  RESTARTS  EVENTS  APPENDS/S  READS/S  MEMORY  ROLE       "
        "TERM  LEADER   LAG  LINK\n"
        "netd         7  up          -         -       -          -        -       -  -          "
        "   -       -     -  -\n"
        "bucketd-1    -  up          -         -       -          -        -       -  follower   "
        "  12       2  1234  up\n"
        "bucketd-3    -  up          -         -       -          -        -       -  candidate  "
        "   3       -     -  up\n"
        "! not ready: bucketd-3 isn't in sync yet\n");
}
END_TEST

START_TEST(a_cluster_in_tables)
{
    check_printed(
        cluster_status_print,
        "{\"cluster\": \"blue\", \"node\": 1, \"node_count\": 3, \"state\": \"degraded\","
        " \"nodes\": ["
        "{\"node\": 0, \"name\": \"a:1\", \"address\": \"10.0.0.1:1\", \"version\": \"9\","
        " \"alive\": true, \"health\": \"healthy\", \"boot\": 5, \"since_ms\": 61000,"
        " \"rtt_us\": 250, \"buckets\": 2, \"leads\": 1, \"load\": 1500,"
        " \"bytes_in\": 1048576, \"bytes_out\": 2097152},"
        "{\"node\": 1, \"name\": \"b:1\", \"self\": true, \"alive\": true,"
        " \"health\": \"stopping\", \"boot\": 6},"
        "{\"node\": 2, \"name\": \"c:1\", \"alive\": false, \"boot\": 0},"
        "{\"node\": 3, \"name\": \"d:1\", \"alive\": false, \"boot\": 4}],"
        " \"buckets\": ["
        "{\"bucket\": 0, \"leader\": 1, \"term\": 4, \"replicas\": ["
        "{\"node\": 1, \"alive\": true, \"ready\": true, \"commit_idx\": 77, \"lag\": 0},"
        "{\"node\": 0, \"alive\": true, \"ready\": true, \"commit_idx\": 70, \"lag\": 7},"
        "{\"node\": 2, \"alive\": false, \"state\": \"up\"}]},"
        "{\"bucket\": 1, \"leader\": null, \"term\": 9, \"replicas\": ["
        "{\"node\": 2, \"alive\": false, \"state\": \"starting\"},"
        "{\"node\": 1, \"alive\": true, \"ready\": false},"
        "{\"node\": 0, \"alive\": true, \"damaged\": true, \"lag\": 9}]}],"
        " \"problems\": [\"node 2 (c:1) was never seen\", \"bucket 1 has no leader\"]}",
        "cluster blue as node 1 of 3 sees it: degraded\n"
        "\n"
        "NODE      NAME  ADDRESS     STATE          FOR  VERSION      RTT  BUCKETS  LEADS  "
        "COMMANDS/S       IN      OUT\n"
        "0         a:1   10.0.0.1:1  healthy      1m01s  9        0.25 ms        2      1  "
        "      1500  1.0 MiB  2.0 MiB\n"
        "1 (here)  b:1   -           stopping      0.0s  -              -        0      0  "
        "         0  0.0 MiB  0.0 MiB\n"
        "2         c:1   -           never seen    0.0s  -              -        0      0  "
        "         -  0.0 MiB  0.0 MiB\n"
        "3         d:1   -           unreachable   0.0s  -              -        0      0  "
        "         -  0.0 MiB  0.0 MiB\n"
        "\n"
        "BUCKET  LEADER  TERM  COMMIT  REPLICAS\n"
        "     0       1     4      77  1, 0 (7 behind), 2 (unreachable)\n"
        "     1       -     9       -  2 (starting), 1 (not ready), 0 (corrupt)\n"
        "\n"
        "! node 2 (c:1) was never seen\n"
        "! bucket 1 has no leader\n");
    check_printed(cluster_status_print, "{}",
                  "cluster - as node 0 of 0 sees it: -\n"
                  "\n"
                  "NODE  NAME  ADDRESS  STATE  FOR  VERSION  RTT  BUCKETS  LEADS  COMMANDS/S  IN  "
                  "OUT\n"
                  "\n"
                  "BUCKET  LEADER  TERM  COMMIT  REPLICAS\n"
                  "\n"
                  "nothing is wrong\n");
}
END_TEST

START_TEST(wrong_clocks_are_noted)
{
    json_t *status = json_loads("{\"nodes\": ["
                                "{\"node\": 0, \"alive\": true, \"clock_skew_ms\": 1000},"
                                "{\"node\": 1, \"alive\": true, \"clock_skew_ms\": -3100},"
                                "{\"node\": 2, \"alive\": true, \"clock_skew_ms\": 86400000},"
                                "{\"node\": 3, \"alive\": false, \"clock_skew_ms\": 5000}]}",
                                0, NULL);
    struct buf out = {0};
    cluster_status_print(status, 200, &out);
    buf_append_zeros(&out, 1);
    ck_assert_pstr_eq(
        strstr((char *)out.ptr, "note:"),
        "note: the clock of node 1 is 3.1s behind the cluster's time: check NTP there\n"
        "note: the clock of node 2 is 1d00h ahead of the cluster's time: check NTP there\n"
        "nothing is wrong\n");
    buf_release(&out);
    json_decref(status);
}
END_TEST

/* What has no room is left out and named; texts are wrapped. */
START_TEST(a_narrow_terminal)
{
    static const char json[] =
        "{\"version\": \"9\", \"state\": \"up\", \"node\": 0, \"dir\": \"/data\","
        " \"client_address\": \"1.2.3.4:5\", \"processes\": ["
        "{\"name\": \"bucketd-10\", \"pid\": 123456, \"state\": \"up\", \"events\": 1234567890,"
        " \"appends_per_s\": 99999.6, \"rss_bytes\": 21474836480, \"link\": \"up\"}],"
        " \"problems\": [\"bucketd-10 has lost a part of its log: reads of it fail\"]}";
    check_width(
        status_print, 82, json,
        "sierradb 9, node 0: up, 1.2.3.4:5, data in /data\n"
        "PROCESS       PID STATE UPTIME RESTARTS     EVENTS APPENDS/S READS/S   MEMORY LINK\n"
        "bucketd-10 123456 up         -        - 1234567890    100000       - 20.0 GiB up\n"
        "! bucketd-10 has lost a part of its log: reads of it fail\n");
    check_width(status_print, 62, json,
                "sierradb 9, node 0: up, 1.2.3.4:5, data in /data\n"
                "PROCESS    STATE UPTIME     EVENTS APPENDS/S READS/S   MEMORY\n"
                "bucketd-10 up         - 1234567890    100000       - 20.0 GiB\n"
                "\n"
                "PROCESS (more)     PID  RESTARTS  LINK\n"
                "bucketd-10      123456         -  up\n"
                "! bucketd-10 has lost a part of its log: reads of it fail\n");
    check_width(status_print, 40, json,
                "sierradb 9, node 0: up, 1.2.3.4:5, data\n"
                "  in /data\n"
                "PROCESS    STATE     EVENTS APPENDS/S   MEMORY\n"
                "bucketd-10 up    1234567890    100000 20.0 GiB\n"
                "\n"
                "PROCESS (more)    PID UPTIME READS/S\n"
                "bucketd-10     123456      -       -\n"
                "\n"
                "PROCESS (more)  RESTARTS  LINK\n"
                "bucketd-10             -  up\n"
                "! bucketd-10 has lost a part of its log:\n"
                "  reads of it fail\n");
    check_width(cluster_status_print, 50,
                "{\"buckets\": [{\"bucket\": 7, \"leader\": 1, \"term\": 4, \"replicas\": ["
                "{\"node\": 1, \"alive\": true, \"ready\": false},"
                "{\"node\": 0, \"alive\": true, \"lag\": 123456},"
                "{\"node\": 2, \"alive\": false, \"state\": \"starting\"}]}]}",
                "cluster - as node 0 of 0 sees it: -\n"
                "\n"
                "NODE NAME ADDRESS STATE FOR BUCKETS LEADS\n"
                "\n"
                "NODE (more)  VERSION  RTT  COMMANDS/S  IN  OUT\n"
                "\n"
                "BUCKET LEADER REPLICAS\n"
                "     7      1 1 (not ready), 0 (123456 behind),\n"
                "              2 (starting)\n"
                "\n"
                "BUCKET (more)  TERM  COMMIT\n"
                "            7     4       -\n"
                "\n"
                "nothing is wrong\n");
}
END_TEST

START_TEST(names_are_no_commands_to_a_terminal)
{
    struct buf out = {0};
    escaped_print(&out, span_str("a\033[2J\"\\\302\233\177z"));
    buf_append_zeros(&out, 1);
    ck_assert_str_eq((char *)out.ptr, "\"a\\x1b[2J\\\"\\\\\\xc2\\x9b\\x7fz\"");
    buf_release(&out);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("status");
    tcase_add_test(tcase, rows_are_aligned);
    tcase_add_test(tcase, an_answer_without_anything_prints);
    tcase_add_test(tcase, replicas_have_columns_of_their_own);
    tcase_add_test(tcase, a_cluster_in_tables);
    tcase_add_test(tcase, wrong_clocks_are_noted);
    tcase_add_test(tcase, a_narrow_terminal);
    tcase_add_test(tcase, names_are_no_commands_to_a_terminal);
    return run_case(tcase);
}

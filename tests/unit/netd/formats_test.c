/* Tests how netd, the process that serves clients, keeps a cluster at one *data format*, with a
 * stub for the other two nodes.
 *
 * A node's `knows` is the newest format that its program reads, `format` that of its directory, and
 * a `boot` of 0 means that it was never heard. The supervisor process records the format in
 * meta.json: formats_take_question returns what netd asks it for, and formats_on_raised is its
 * answer. News tells waiting appends to try again. */
#include "netd/cluster/formats.h"

#include "tests/unit/run.h"

#define OLD 18U
#define NEW 19U

/* Node 0 is this one. */
static struct peer_info nodes[3];
static uint64_t heard, sent, set;
static struct peers *const peers = (struct peers *)nodes;
static struct formats formats;

/* --- stubs that the linker takes in place of netd/peers --- */

uint32_t peers_count(const struct peers *)
{
    return 3;
}

bool peers_get_node(const struct peers *, uint32_t node, struct peer_info *ret_info)
{
    *ret_info = nodes[node];
    return node > 0;
}

uint64_t peers_format_heard(const struct peers *)
{
    return heard;
}

void peers_send_format(struct peers *, uint64_t format)
{
    sent = format;
}

void peers_set_format(struct peers *, uint64_t format)
{
    set = format;
}

static void setup(void)
{
    for (unsigned i = 1; i < 3; i++)
        nodes[i] = (struct peer_info){.alive = true, .boot = 5, .knows = NEW, .format = OLD};
    heard = sent = set = 0;
    formats_init(&formats, peers, OLD, NEW);
}

static uint64_t question(void)
{
    formats_update(&formats, 1);
    return formats_take_question(&formats);
}

static bool appends_wait_at(uint64_t now_ms)
{
    formats_update(&formats, now_ms);
    return formats.appends_wait;
}

START_TEST(the_store_takes_a_format_once_all_members_know_it)
{
    nodes[1].knows = OLD;
    ck_assert_uint_eq(question(), 0);
    nodes[1] = (struct peer_info){.knows = NEW};
    ck_assert_uint_eq(question(), 0); /* it was never heard */
    nodes[1].removed = true;
    ck_assert_uint_eq(question(), NEW);
    ck_assert_uint_eq(question(), 0);
}
END_TEST

START_TEST(a_single_node_takes_its_newest_format)
{
    formats_init(&formats, NULL, OLD, NEW);
    ck_assert_uint_eq(question(), NEW);
    formats_on_raised(&formats, NEW, 1);
    ck_assert(formats.own == NEW && !formats.appends_wait);
}
END_TEST

START_TEST(a_node_follows_another_as_far_as_it_knows)
{
    nodes[2] = (struct peer_info){0};
    heard = NEW + 5;
    ck_assert_uint_eq(question(), NEW);
}
END_TEST

START_TEST(appends_wait_until_all_live_nodes_have_written_the_format)
{
    ck_assert(!appends_wait_at(1));
    formats_on_raised(&formats, NEW, 2);
    ck_assert(formats.appends_wait && set == NEW && sent == OLD);
    nodes[1].format = NEW;
    ck_assert(appends_wait_at(3) && !formats_take_news(&formats));
    nodes[2].format = NEW;
    ck_assert(!appends_wait_at(4) && sent == NEW);
    ck_assert(formats_take_news(&formats) && !formats_take_news(&formats));
}
END_TEST

START_TEST(a_node_that_is_down_is_not_waited_for)
{
    nodes[2] = (struct peer_info){.format = 1};
    ck_assert(!appends_wait_at(1));
    nodes[2].alive = true;
    ck_assert(appends_wait_at(2));
    nodes[2].alive = false;
    ck_assert(!appends_wait_at(3) && formats_take_news(&formats));
}
END_TEST

/* Such a node loses its session, and begins a new one, again and again. */
START_TEST(a_node_that_can_not_write_the_format_is_waited_for_only_once)
{
    nodes[2].format = 1;
    ck_assert(appends_wait_at(10) && appends_wait_at(9 + FORMATS_WAIT_MS_MAX));
    ck_assert(!appends_wait_at(10 + FORMATS_WAIT_MS_MAX) && formats_take_news(&formats));
    nodes[2].alive = false;
    ck_assert(!appends_wait_at(11 + FORMATS_WAIT_MS_MAX));
    nodes[2].alive = true;
    ck_assert(!appends_wait_at(12 + FORMATS_WAIT_MS_MAX));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("formats");
    tcase_add_checked_fixture(tcase, setup, NULL);
    tcase_add_test(tcase, the_store_takes_a_format_once_all_members_know_it);
    tcase_add_test(tcase, a_single_node_takes_its_newest_format);
    tcase_add_test(tcase, a_node_follows_another_as_far_as_it_knows);
    tcase_add_test(tcase, appends_wait_until_all_live_nodes_have_written_the_format);
    tcase_add_test(tcase, a_node_that_is_down_is_not_waited_for);
    tcase_add_test(tcase, a_node_that_can_not_write_the_format_is_waited_for_only_once);
    return run_case(tcase);
}

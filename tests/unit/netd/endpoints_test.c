/* Tests which address of another node a client is given. It depends on where that node listens for
 * clients, on the IP at which this node reaches it, and on the IP that the client has dialled here.
 * A client must never get an address that it can't reach, such as a wildcard or another machine's
 * loopback. Port 0 means that there is no address. */

#include "netd/peers/endpoints.h"
#include "tests/unit/run.h"

static const struct {
    const char *listener, *node_ip, *dialled_ip;
    const char *expected; /* NULL: none */
} reached[] = {
    /* Containers and pods listen everywhere, each at an IP of its own. */
    {"0.0.0.0:9090", "172.18.0.3", "172.18.0.2", "172.18.0.3"},
    {"0.0.0.0:9090", "10.0.0.2", "127.0.0.1", "10.0.0.2"},
    {"[::]:9090", "10.0.0.2", "10.0.0.1", "10.0.0.2"},
    {"[::]:9090", "fd00::2", "fd00::1", "fd00::2"},
    {"0.0.0.0:9090", "fd00::2", "10.0.0.1", NULL},
    {"0.0.0.0:9090", "", "10.0.0.1", NULL},
    /* Clients have a network of their own. */
    {"192.168.1.2:9090", "10.0.0.2", "192.168.1.1", "192.168.1.2"},
    /* All nodes are on one machine. */
    {"0.0.0.0:9090", "127.0.0.1", "10.0.0.1", "10.0.0.1"},
    {"0.0.0.0:9090", "127.0.0.12", "127.0.0.11", "127.0.0.12"},
    {"127.0.0.12:9090", "127.0.0.1", "127.0.0.11", "127.0.0.12"},
    {"[::1]:9090", "::1", "::1", "::1"},
    /* Loopback would take the client to its own machine. */
    {"127.0.0.1:9090", "127.0.0.1", "10.0.0.1", NULL},
    {"127.0.0.1:9090", "10.0.0.2", "127.0.0.1", NULL},
    /* The node has told nothing, as older versions do. */
    {"", "10.0.0.2", "10.0.0.1", NULL},
};

START_TEST(a_client_gets_only_an_address_that_it_can_reach)
{
    const struct endpoint listener = endpoint_parse(reached[_i].listener);
    const struct endpoint got =
        endpoint_for_client(&listener, reached[_i].node_ip, reached[_i].dialled_ip);
    ck_assert_uint_eq(got.port, reached[_i].expected != NULL ? 9090 : 0);
    if (reached[_i].expected != NULL)
        ck_assert_str_eq(got.host, reached[_i].expected);
}
END_TEST

START_TEST(what_cannot_be_an_address_is_none)
{
    char name[ENDPOINT_HOST_LEN];
    memset(name, 'a', sizeof name);
    ck_assert_uint_eq(endpoint_of(span_of(name, sizeof name - 1), 9090).port, 9090);
    ck_assert_uint_eq(endpoint_of(span_of(name, sizeof name), 9090).port, 0);
    ck_assert_uint_eq(endpoint_of(span_str(""), 9090).port, 0);
    ck_assert_uint_eq(endpoint_of(span_str("two words"), 9090).port, 0);
    ck_assert_uint_eq(endpoint_of(span_of("a\0b", 3), 9090).port, 0);
    ck_assert_uint_eq(endpoint_of(span_str("db1"), 65536 + 9090).port, 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("endpoints");
    tcase_add_loop_test(tcase, a_client_gets_only_an_address_that_it_can_reach, 0,
                        sizeof reached / sizeof reached[0]);
    tcase_add_test(tcase, what_cannot_be_an_address_is_none);
    return run_case(tcase);
}

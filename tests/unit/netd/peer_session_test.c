/* The handshake and what is refused after it: two nodes, a wire in the test's hand, and somebody on
 * it who keeps what passes. */
#include "netd/peers/session.h"

#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define FRAME_MAX 4096u

/* A node with its session with the other one. */
struct side {
    struct peer_identity own;
    struct peer_session session;
    struct prng prng;
    struct buf scratch;
    struct span body; /* of the last frame believed */
    struct peer_hello_result result;
    unsigned opened, ended;
};

struct frame {
    uint8_t bytes[FRAME_MAX];
    size_t len;
};

static struct side a, b;

static struct uuid nonce_of(struct side *side)
{
    struct uuid nonce;
    store_u64(nonce.bytes, prng_next(&side->prng));
    store_u64(nonce.bytes + 8, prng_next(&side->prng));
    return nonce;
}

static void start(struct side *side, uint32_t node, uint64_t boot, const char *cluster)
{
    *side = (struct side){.prng = {.state = 1000 * boot + node}};
    side->own = (struct peer_identity){
        .cluster_id = uuid_of_cluster(span_str(cluster)),
        .node = node,
        .boot = boot,
        .age_ms = 7,
        .version = span_str("1.2.3"),
        .settings = {.node_count = 3,
                     .bucket_count = 4,
                     .partition_count = 32,
                     .replication_factor = 3,
                     .has_data = true,
                     .knows = 2,
                     .format = 1},
    };
    peer_session_init(&side->session, &side->own, 1 - node, nonce_of(side));
}

static void stop(struct side *side)
{
    buf_release(&side->scratch);
}

static void setup(void)
{
    start(&a, 0, 10, "c");
    start(&b, 1, 20, "c");
}

static void teardown(void)
{
    stop(&a);
    stop(&b);
}

static struct frame hello(struct side *from)
{
    struct frame frame;
    frame.len = peer_session_seal_hello(&from->session, frame.bytes);
    return frame;
}

static struct frame data(struct side *from, const char *text)
{
    struct frame frame;
    frame.len = peer_session_seal(&from->session, span_str(text), frame.bytes);
    return frame;
}

/* What a node does with a frame, without its answer; as netd/peers/peers.c does it. */
static enum peer_refusal receive(struct side *to, const struct frame *frame)
{
    struct span bytes = span_of(frame->bytes, frame->len);
    struct peer_head head;
    to->result = (struct peer_hello_result){0};
    enum peer_refusal refusal = peer_session_sender(&to->own, 2, bytes, &head);
    if (refusal == PEER_OK)
        refusal = peer_session_open(&to->session, &head, bytes, &to->scratch, &to->body);
    if (refusal == PEER_OK && (head.flags & PEER_HELLO) != 0) {
        struct msg_peer_hello said;
        refusal = peer_session_on_hello(&to->session, &head, to->body, nonce_of(to),
                                        &to->result, &said);
        to->ended += to->result.ended;
        to->opened += to->result.opened;
    }
    if (refusal == PEER_REFUSED_GAP) {
        peer_session_end(&to->session, nonce_of(to));
        to->ended++;
    }
    return refusal;
}

/* Hands hellos back and forth until nobody asks for one. Returns how many passed. */
static unsigned shake_hands(struct side *first, struct side *second)
{
    struct side *from = first, *to = second;
    unsigned count = 0;
    do {
        struct frame frame = hello(from);
        enum peer_refusal refusal = receive(to, &frame);
        ck_assert_msg(refusal == PEER_OK, "%s", peer_refusal_name(refusal));
        struct side *last = from;
        from = to;
        to = last;
        ck_assert_uint_lt(++count, 10);
    } while (from->result.answer);
    return count;
}

static void check_talk(struct side *from, struct side *to, const char *text)
{
    struct frame frame = data(from, text);
    ck_assert_int_eq(receive(to, &frame), PEER_OK);
    ck_assert(span_equal(to->body, span_str(text)));
}

static void check_both_talk(void)
{
    ck_assert(a.session.open && b.session.open);
    for (int i = 0; i < 3; i++) {
        check_talk(&a, &b, "from a");
        check_talk(&b, &a, "from b");
    }
}

START_TEST(hellos_open_a_session)
{
    ck_assert_uint_eq(shake_hands(&a, &b), 4);
    check_both_talk();
    ck_assert_uint_eq(a.opened, 1);
    ck_assert_uint_eq(b.opened, 1);
    ck_assert_uint_eq(a.ended + b.ended, 0);
    ck_assert_uint_eq(a.session.boot, 20);
    ck_assert_uint_eq(b.session.boot, 10);
}
END_TEST

START_TEST(hellos_that_cross_open_it_too)
{
    struct frame from_a = hello(&a), from_b = hello(&b);
    ck_assert_int_eq(receive(&b, &from_a), PEER_OK);
    ck_assert(b.result.answer && !b.session.open);
    ck_assert_int_eq(receive(&a, &from_b), PEER_OK);
    ck_assert(a.result.answer && !a.session.open);
    from_a = hello(&a);
    from_b = hello(&b);
    ck_assert_int_eq(receive(&b, &from_a), PEER_OK);
    ck_assert_int_eq(receive(&a, &from_b), PEER_OK);
    ck_assert(a.session.open && b.session.open);
    /* Each opened before it heard that the other had: both answer once more. */
    ck_assert(a.result.answer && b.result.answer);
    from_a = hello(&a);
    from_b = hello(&b);
    ck_assert_int_eq(receive(&b, &from_a), PEER_OK);
    ck_assert_int_eq(receive(&a, &from_b), PEER_OK);
    ck_assert(!a.result.answer && !b.result.answer);
    check_both_talk();
    ck_assert_uint_eq(a.ended + b.ended, 0);
}
END_TEST

/* Whatever hellos get lost, a few more do it: sends by turns, each with its chance. */
START_TEST(lost_hellos_only_cost_time)
{
    struct prng prng = {.state = (uint64_t)_i};
    unsigned tries = 0;
    bool answer_a = true, answer_b = true;
    while (!(a.session.open && b.session.open) && tries++ < 1000) {
        struct side *from = prng_chance(&prng, 500000) ? &a : &b, *to = from == &a ? &b : &a;
        bool *answer = from == &a ? &answer_a : &answer_b;
        if (from->session.open && !*answer)
            continue;
        struct frame frame = hello(from);
        *answer = false;
        if (prng_chance(&prng, 400000))
            continue;
        enum peer_refusal refusal = receive(to, &frame);
        ck_assert(refusal == PEER_OK || refusal == PEER_REFUSED_GAP);
        *(from == &a ? &answer_b : &answer_a) = to->result.answer || refusal != PEER_OK;
    }
    ck_assert_uint_lt(tries, 1000);
    /* One side may still owe the hello that the other's numbers go on from. */
    struct frame last_a = hello(&a), last_b = hello(&b);
    if (receive(&b, &last_a) != PEER_OK || receive(&a, &last_b) != PEER_OK)
        shake_hands(&a, &b);
    check_both_talk();
}
END_TEST

START_TEST(a_frame_counts_once)
{
    shake_hands(&a, &b);
    struct frame frames[5];
    for (int i = 0; i < 5; i++) {
        frames[i] = data(&a, "x");
        ck_assert_int_eq(receive(&b, &frames[i]), PEER_OK);
    }
    for (int i = 0; i < 5; i++)
        ck_assert_int_eq(receive(&b, &frames[i]), PEER_REFUSED_REPLAY);
    ck_assert_uint_eq(b.ended, 0);
    check_both_talk();
}
END_TEST

START_TEST(a_missing_frame_ends_the_session_on_both_sides)
{
    shake_hands(&a, &b);
    data(&a, "lost");
    struct frame next = data(&a, "next");
    ck_assert_int_eq(receive(&b, &next), PEER_REFUSED_GAP);
    ck_assert(!b.session.open);
    next = data(&a, "more");
    ck_assert_int_eq(receive(&b, &next), PEER_REFUSED_SESSION);
    shake_hands(&b, &a);
    ck_assert_uint_eq(a.ended, 1);
    ck_assert_uint_eq(a.opened, 2);
    check_both_talk();
}
END_TEST

START_TEST(strangers_are_refused)
{
    static const struct {
        const char *cluster;
        uint32_t node;
        enum peer_refusal refusal;
    } strangers[] = {
        {"d", 1, PEER_REFUSED_CLUSTER},
        {"c", 0, PEER_REFUSED_FROM_NODE},
        {"c", 2, PEER_REFUSED_FROM_NODE},
        {"c", UINT32_MAX, PEER_REFUSED_FROM_NODE},
    };
    for (size_t i = 0; i < sizeof strangers / sizeof *strangers; i++) {
        struct side stranger;
        start(&stranger, strangers[i].node, 99, strangers[i].cluster);
        stranger.session.peer = 0;
        struct frame frame = hello(&stranger);
        ck_assert_int_eq(receive(&a, &frame), strangers[i].refusal);
        /* Even one that has heard a's nonce. */
        stranger.session.heard_nonce = a.session.nonce;
        frame = hello(&stranger);
        ck_assert_int_eq(receive(&a, &frame), strangers[i].refusal);
        ck_assert(!a.session.open && !a.result.answer);
        stop(&stranger);
    }
    /* For another node: a's own frame sent back to it, and b's to a wrong address. */
    struct frame mine = hello(&a);
    ck_assert_int_eq(receive(&a, &mine), PEER_REFUSED_TO_NODE);
    shake_hands(&a, &b);
    mine = data(&a, "x");
    ck_assert_int_eq(receive(&a, &mine), PEER_REFUSED_TO_NODE);
    store_u32(mine.bytes + 24, 1);
    store_u32(mine.bytes + 28, 0);
    ck_assert_int_ne(receive(&a, &mine), PEER_OK);
}
END_TEST

/* Everything b ever said, said again by somebody else: to a with a session, without one, and to a's
 * next process. Nothing is believed that changes anything. */
START_TEST(recordings_convince_nobody)
{
    struct frame kept[64];
    unsigned count = 0;
    for (int session = 0; session < 3; session++) {
        struct frame frame = hello(&b);
        kept[count++] = frame;
        receive(&a, &frame);
        frame = hello(&a);
        receive(&b, &frame);
        ck_assert(b.session.open);
        kept[count++] = frame = hello(&b);
        ck_assert_int_eq(receive(&a, &frame), PEER_OK);
        ck_assert(a.session.open);
        for (int i = 0; i < 3; i++) {
            kept[count++] = frame = data(&b, "secret command");
            ck_assert_int_eq(receive(&a, &frame), PEER_OK);
        }
        for (unsigned i = 0; i < count; i++)
            ck_assert_int_eq(receive(&a, &kept[i]), PEER_REFUSED_REPLAY);
        peer_session_end(&a.session, nonce_of(&a));
        peer_session_end(&b.session, nonce_of(&b));
        for (unsigned i = 0; i < count; i++)
            ck_assert_int_eq(receive(&a, &kept[i]), PEER_REFUSED_REPLAY);
    }
    /* a's next process has forgotten the numbers, but its nonces are new. */
    stop(&a);
    start(&a, 0, 11, "c");
    for (unsigned i = 0; i < count; i++) {
        enum peer_refusal refusal = receive(&a, &kept[i]);
        ck_assert(refusal == PEER_OK ? a.result.answer : refusal == PEER_REFUSED_TO_BOOT);
        ck_assert(!a.session.open);
    }
    ck_assert_uint_eq(a.opened, 0);
    shake_hands(&a, &b);
    for (unsigned i = 0; i < count; i++)
        ck_assert_int_ne(receive(&a, &kept[i]), PEER_OK);
    check_both_talk();
    ck_assert_uint_eq(a.ended, 0);
}
END_TEST

START_TEST(frames_that_are_lost_with_the_first_hello_end_the_session)
{
    struct frame frame = hello(&a);
    ck_assert_int_eq(receive(&b, &frame), PEER_OK);
    frame = hello(&b);
    ck_assert_int_eq(receive(&a, &frame), PEER_OK);
    ck_assert_uint_eq(a.opened, 1);
    (void)hello(&a);
    (void)data(&a, "a request");
    frame = hello(&a);
    ck_assert_int_eq(receive(&b, &frame), PEER_OK);
    ck_assert(b.result.answer && !b.result.opened);
    shake_hands(&b, &a);
    ck_assert_uint_eq(a.ended, 1); /* so it sends the request again */
    check_both_talk();
}
END_TEST

START_TEST(a_new_process_replaces_the_old_one)
{
    shake_hands(&a, &b);
    struct frame old_hello = hello(&b);
    struct frame old_data = data(&b, "late");
    stop(&b);
    start(&b, 1, 21, "c");
    shake_hands(&b, &a);
    ck_assert_uint_eq(a.ended, 1);
    ck_assert_uint_eq(a.opened, 2);
    ck_assert_uint_eq(a.session.boot, 21);
    check_both_talk();
    ck_assert_int_eq(receive(&a, &old_data), PEER_REFUSED_OLD_BOOT);
    ck_assert_int_eq(receive(&a, &old_hello), PEER_REFUSED_OLD_BOOT);
    /* And what a said to the old one. */
    stop(&b);
    struct frame to_old = data(&a, "for boot 21");
    start(&b, 1, 22, "c");
    ck_assert_int_eq(receive(&b, &to_old), PEER_REFUSED_TO_BOOT);
}
END_TEST

/* An unproven hello of a higher boot doesn't even end the session: it may be a recording of another
 * life. */
START_TEST(an_unproven_hello_changes_nothing)
{
    shake_hands(&a, &b);
    struct side other;
    start(&other, 1, 500, "c");
    struct frame frame = hello(&other);
    ck_assert_int_eq(receive(&a, &frame), PEER_OK);
    ck_assert(a.result.answer && !a.result.ended && !a.result.opened);
    check_both_talk();
    stop(&other);
}
END_TEST

/* Two with the same index: the higher boot keeps the place. */
START_TEST(an_old_boot_gets_in_only_when_nobody_else_is)
{
    shake_hands(&a, &b);
    struct side old;
    start(&old, 1, 5, "c");
    old.session.heard_nonce = a.session.nonce;
    struct frame frame = hello(&old);
    ck_assert_int_eq(receive(&a, &frame), PEER_REFUSED_OLD_BOOT);
    check_both_talk();
    /* b is gone for long: its disk and clock were lost, boot 5 is all there is. */
    peer_session_end(&a.session, nonce_of(&a));
    frame = hello(&old);
    ck_assert_int_eq(receive(&a, &frame), PEER_REFUSED_OLD_BOOT);
    struct frame from_a = hello(&a);
    ck_assert_int_eq(receive(&old, &from_a), PEER_OK);
    frame = hello(&old);
    ck_assert_int_eq(receive(&a, &frame), PEER_OK);
    ck_assert(a.result.opened);
    ck_assert_uint_eq(a.session.boot, 5);
    shake_hands(&a, &old);
    check_talk(&a, &old, "welcome");
    check_talk(&old, &a, "thanks");
    stop(&old);
}
END_TEST

START_TEST(one_side_forgets_and_both_begin_again)
{
    shake_hands(&a, &b);
    for (int i = 0; i < 5; i++) {
        struct side *side = i % 2 == 0 ? &a : &b, *other = i % 2 == 0 ? &b : &a;
        unsigned ended = other->ended;
        peer_session_end(&side->session, nonce_of(side));
        struct frame late = data(other, "late");
        ck_assert_int_eq(receive(side, &late), PEER_REFUSED_SESSION);
        shake_hands(side, other);
        ck_assert_uint_eq(other->ended, ended + 1);
        check_both_talk();
    }
}
END_TEST

/* A body that is no hello. */
START_TEST(a_hello_is_a_hello)
{
    struct peer_head head = {.cluster_id = b.own.cluster_id,
                             .flags = PEER_HELLO,
                             .from_node = 1,
                             .from_boot = 20,
                             .number = 1};
    struct buf bodies[3] = {0};
    msg_pack_item(&bodies[0], &(struct msg_item){.kind = 1});
    msg_pack_peer_hello(&bodies[1], &(struct msg_peer_hello){.want = true});
    msg_pack_peer_hello(&bodies[1], &(struct msg_peer_hello){.want = true});
    buf_append(&bodies[2], "\x93\x50\xc4", 3);
    for (int i = 0; i < 3; i++) {
        struct frame frame;
        frame.len = peer_frame_seal(&head, buf_span(&bodies[i]), frame.bytes);
        ck_assert_int_eq(receive(&a, &frame), PEER_REFUSED_BODY);
        buf_release(&bodies[i]);
    }
}
END_TEST

START_TEST(other_settings_are_refused_on_both_sides)
{
    b.own.settings =
        (struct peer_settings){.node_count = 3, .bucket_count = 8, .partition_count = 32};
    b.own.settings.replication_factor = 2;
    b.own.settings.knows = b.own.settings.format = 1;
    struct frame frame = hello(&a); /* echoes nothing: it may be a recording */
    ck_assert_int_eq(receive(&b, &frame), PEER_OK);
    frame = hello(&b);
    ck_assert_int_eq(receive(&a, &frame), PEER_REFUSED_SETTINGS);
    frame = hello(&a);
    ck_assert_int_eq(receive(&b, &frame), PEER_REFUSED_SETTINGS);
    ck_assert(!a.session.open && !b.session.open);

    /* Started again with the right ones it is taken in. */
    b.own.settings = a.own.settings;
    shake_hands(&a, &b);
    check_both_talk();
}
END_TEST

START_TEST(a_program_that_does_not_know_the_data_is_refused)
{
    a.own.settings.knows = a.own.settings.format = 3;
    struct frame frame = hello(&a);
    ck_assert_int_eq(receive(&b, &frame), PEER_OK);
    frame = hello(&b);
    ck_assert_int_eq(receive(&a, &frame), PEER_REFUSED_SETTINGS);
    frame = hello(&a);
    ck_assert_int_eq(receive(&b, &frame), PEER_REFUSED_SETTINGS); /* it is told, and says why */
    ck_assert(!a.session.open && !b.session.open);
    ck_assert(peer_settings_own_wrong(&b.own.settings, &a.own.settings));
    ck_assert(!peer_settings_own_wrong(&a.own.settings, &b.own.settings));
    a.own.settings.format = 2;
    shake_hands(&a, &b);
    check_both_talk();
}
END_TEST

/* The old node finds nothing wrong, so it would open a session as soon as its nonce is echoed. */
START_TEST(an_old_release_hears_no_echo)
{
    b.own.version = span_str("0.6.0");
    for (int i = 0; i < 5; i++) {
        struct frame frame = hello(&b);
        ck_assert_int_eq(receive(&a, &frame), PEER_REFUSED_SETTINGS);
        frame = hello(&a);
        ck_assert_int_eq(receive(&b, &frame), PEER_OK);
        ck_assert(!a.session.open && !b.session.open);
    }
    b.own.version = span_str("0.7.0");
    shake_hands(&b, &a);
    check_both_talk();
}
END_TEST

static bool is_compressed(size_t len, bool noise)
{
    uint8_t body[FRAME_MAX], frame[2 * FRAME_MAX];
    for (size_t i = 0; i < len; i++)
        body[i] = noise ? (uint8_t)prng_next(&a.prng) : 'x';
    return peer_session_seal(&a.session, span_of(body, len), frame) < len;
}

START_TEST(lz4_rests_behind_a_frame_that_stays_large)
{
    shake_hands(&a, &b);
    ck_assert(is_compressed(4096, false) && !is_compressed(4096, true));
    for (int large = 0; large < 15; large++)
        ck_assert(!is_compressed(4095, false) && !is_compressed(4096, false));
    ck_assert(is_compressed(4096, false) && is_compressed(4096, false));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("peer_session");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, hellos_open_a_session);
    tcase_add_test(tcase, hellos_that_cross_open_it_too);
    tcase_add_loop_test(tcase, lost_hellos_only_cost_time, 0, 200);
    tcase_add_test(tcase, a_frame_counts_once);
    tcase_add_test(tcase, a_missing_frame_ends_the_session_on_both_sides);
    tcase_add_test(tcase, strangers_are_refused);
    tcase_add_test(tcase, recordings_convince_nobody);
    tcase_add_test(tcase, frames_that_are_lost_with_the_first_hello_end_the_session);
    tcase_add_test(tcase, a_new_process_replaces_the_old_one);
    tcase_add_test(tcase, an_unproven_hello_changes_nothing);
    tcase_add_test(tcase, an_old_boot_gets_in_only_when_nobody_else_is);
    tcase_add_test(tcase, one_side_forgets_and_both_begin_again);
    tcase_add_test(tcase, a_hello_is_a_hello);
    tcase_add_test(tcase, other_settings_are_refused_on_both_sides);
    tcase_add_test(tcase, a_program_that_does_not_know_the_data_is_refused);
    tcase_add_test(tcase, an_old_release_hears_no_echo);
    tcase_add_test(tcase, lz4_rests_behind_a_frame_that_stays_large);
    return run_case(tcase);
}

/* Subscriptions against a model of a bucket: random appends, scans answered late, full windows and
 * buffers, restarts. Whatever the interleaving, each subscription gets every event of its selection
 * from its start on, once, in order, with cursors 0, 1, 2 ..., and never more than its window
 * beyond what it acknowledged. With a filter it gets those that pass, and once a second at most the
 * position that the others have moved on. With CAUGHTUP it gets one notice, after the events that
 * were stored when it began and before all later ones. */
#include "tests/unit/netd/tail_model.h"
#include "tests/unit/run.h"

/* Patterns that each match one stream, and names of events. */
static void make_filter(const struct subscriber *s, struct buf *list)
{
    static const char *const patterns[STREAMS] = {"al*", "b[a-e]ta", "?amma"};
    for (uint32_t i = 0; i < STREAMS; i++)
        if ((s->streams >> i & 1) != 0)
            rec_pack_filter_word(list, &(struct rec_filter_word){.text = span_str(patterns[i])});
    for (uint32_t i = 0; i < NAMES; i++)
        if ((s->names >> i & 1) != 0)
            rec_pack_filter_word(list,
                                 &(struct rec_filter_word){.is_name = true, .text = world_name(i)});
}

static bool passes(const struct subscriber *s, const struct event *event)
{
    return (s->streams == 0 || (s->streams >> event->stream & 1) != 0) &&
           (s->names == 0 || (s->names >> event->name & 1) != 0);
}

/* The position of its first event from `from` on that passes; or where the next one will be. */
static uint64_t next_wanted(const struct world *world, const struct subscriber *s, uint64_t from)
{
    const struct event *log = world->log[s->partition];
    for (uint64_t sequence = 0; sequence < world->count[s->partition]; sequence++) {
        uint64_t position = s->stream_kind ? log[sequence].version : sequence;
        if ((!s->stream_kind || log[sequence].stream == s->stream) && position >= from &&
            passes(s, &log[sequence]))
            return position;
    }
    uint64_t end =
        s->stream_kind ? world->versions[s->partition][s->stream] : world->count[s->partition];
    return max_u64(from, end);
}

static void subscribe(struct world *world, struct subscriber *s)
{
    *s = (struct subscriber){
        .stream_kind = world_random(world, 2) == 0,
        .latest = world_random(world, 2) == 0,
        .partition = (uint32_t)world_random(world, PARTITIONS),
        .stream = (uint32_t)world_random(world, STREAMS),
        .window = 1 + world_random(world, 20),
        .asks_caught_up = world_random(world, 2) == 0,
    };
    if (world_random(world, 2) == 0) {
        s->streams = (unsigned)world_random(world, 1u << STREAMS);
        s->names = (unsigned)world_random(world, 1u << NAMES);
    }
    uint64_t end = s->stream_kind ? world->answered_versions[s->partition][s->stream]
                                  : world->answered_count[s->partition];
    s->stored = end;
    s->start = s->latest ? end : world_random(world, end + 5);
    struct stream_source_args stream = {
        .stream = world_stream(s->stream),
        .key_given = true,
        .key = world_key(s->partition),
        .start = {.latest = s->latest, .position = s->latest ? 0 : s->start},
    };
    struct partition_source_args partition = {.partition = s->partition, .start = stream.start};
    struct subscribe_args args = {
        .count = 1, .window = s->window, .tells_caught_up = s->asks_caught_up};
    make_filter(s, &args.filter);
    if (s->stream_kind)
        args.streams = &stream;
    else
        args.partitions = &partition;
    struct uuid id = {{1}};
    s->subscription = subscription_new(world->hubs, s, &id, 3, &args, 1000, PARTITIONS, TIMEOUT_MS);
    buf_release(&args.filter);
    if (s->subscription->waiting == 0)
        world_activate(world, s);
}

static void unsubscribe(struct subscriber *s)
{
    subscription_free(s->subscription);
    buf_release(&s->out);
    *s = (struct subscriber){0};
}

static uint64_t number_after(const char *text, const char *key)
{
    const char *at = strstr(text, key);
    ck_assert_ptr_nonnull(at);
    return strtoull(at + strlen(key), NULL, 10);
}

/* It comes only if events were passed over, and none that passes is behind it. */
static void read_position(const struct world *world, struct subscriber *s, const char *text)
{
    char source[32];
    snprintf(source, sizeof source, s->stream_kind ? "\r\n%.*s\r\n:" : ":%u\r\n:",
             s->stream_kind ? (int)world_stream(s->stream).len : (int)s->partition,
             (const char *)world_stream(s->stream).ptr);
    uint64_t position = number_after(text, source), from = s->next;
    ck_assert(s->active && (s->streams | s->names) != 0);
    if (!s->started)
        from = s->latest ? s->start_limit : s->start;
    ck_assert(position > from || (s->latest && !s->started && position >= s->start));
    ck_assert_uint_ge(next_wanted(world, s, from), position);
    ck_assert_uint_le(++s->positions, 1 + s->asks_caught_up);
    s->started = true;
    s->next = position;
}

/* The subscriber's checkpoint has reached the end, also where the last events were skipped. */
static void read_caught_up(struct subscriber *s)
{
    ck_assert(s->active && s->asks_caught_up && !s->is_caught_up);
    ck_assert_uint_ge(s->started ? s->next : s->start, s->stored);
    s->is_caught_up = true;
}

/* Reads what was pushed and checks each message against what must come next. */
static void read_pushes(struct world *world, struct subscriber *s)
{
    buf_append(&s->out, "", 1);
    char *text = (char *)s->out.ptr, *end = text + s->out.len - 1;
    if (strncmp(text, ">3\r\n+subscribe\r\n", 16) == 0) {
        text = strchr(strstr(text, ":"), '\n') + 1;
        ck_assert(s->active);
    }
    while (text < end) {
        char *next = memchr(text + 1, '>', (size_t)(end - text - 1));
        if (strncmp(text, ">2\r\n+caughtup\r\n+01000000-", 25) == 0) {
            read_caught_up(s);
            text = next != NULL ? next : end;
            continue;
        }
        if (strncmp(text, ">4\r\n+position\r\n+01000000-", 25) == 0) {
            read_position(world, s, text);
            text = next != NULL ? next : end;
            continue;
        }
        ck_assert_int_eq(strncmp(text, ">4\r\n+message\r\n+01000000-", 24), 0);
        char *map = strstr(text, "%11\r\n");
        ck_assert_ptr_nonnull(map);
        ck_assert_uint_eq(number_after(text, "000000000000\r\n:"), s->cursor);
        s->cursor++;
        ck_assert_uint_le(s->cursor - s->acknowledged, s->window);
        if (next != NULL)
            *next = '\0';
        ck_assert_uint_eq(number_after(map, "+partition_id\r\n:"), s->partition);
        uint64_t sequence = number_after(map, "+partition_sequence\r\n:"),
                 version = number_after(map, "+stream_version\r\n:");
        ck_assert_uint_lt(sequence, world->count[s->partition]);
        const struct event *event = &world->log[s->partition][sequence];
        ck_assert_uint_eq(event->version, version);
        ck_assert(passes(s, event));
        uint64_t position = s->stream_kind ? version : sequence;
        ck_assert(!s->asks_caught_up || s->is_caught_up || position < s->start_limit);
        if (s->stream_kind)
            ck_assert_uint_eq(event->stream, s->stream);
        if (!s->started && s->latest) {
            /* Somewhere between the command and its answer; from there on everything. */
            ck_assert_uint_ge(position, s->start);
            ck_assert_uint_le(position, next_wanted(world, s, s->start_limit));
        } else {
            ck_assert_uint_eq(position, next_wanted(world, s, s->started ? s->next : s->start));
        }
        s->started = true;
        s->next = position + 1;
        text = next != NULL ? next : end;
        if (next != NULL)
            *next = '>';
    }
    s->out.len = 0;
}

static void act(struct world *world, struct subscriber *s)
{
    if (s->subscription == NULL) {
        if (world_random(world, 4) == 0)
            subscribe(world, s);
        return;
    }
    read_pushes(world, s);
    switch (world_random(world, 8)) {
    case 0:
        s->blocked = true;
        break;
    case 1:
    case 2:
        if (s->blocked) {
            s->blocked = false;
            subscription_resume(s->subscription);
        }
        break;
    case 3:
        if (world_random(world, 40) == 0)
            unsubscribe(s);
        break;
    default:
        if (s->cursor > s->acknowledged && world_random(world, 2) == 0) {
            uint64_t cursor = s->acknowledged + world_random(world, s->cursor - s->acknowledged);
            s->acknowledged = cursor + 1;
            subscription_acknowledge(s->subscription, cursor);
        }
    }
}

static void read_all(struct world *world)
{
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        if (world->subscribers[i].subscription != NULL)
            read_pushes(world, &world->subscribers[i]);
}

/* A second later. */
static void tick(struct world *world)
{
    read_all(world);
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        world->subscribers[i].positions = 0;
    world->now_ms += 1000;
    hubs_tick(world->hubs, world->now_ms);
    hubs_tick(world->hubs, world->now_ms + 999);
}

/* Everybody reads, acknowledges and is answered until nothing moves any more. */
static void settle(struct world *world)
{
    world_restart(world);
    for (unsigned round = 0; round < 20000; round++) {
        for (unsigned i = 0; i < 4; i++)
            world_answer(world);
        while (world->letter_count > 0)
            world_deliver(world);
        for (unsigned i = 0; i < SUBSCRIBERS; i++) {
            struct subscriber *s = &world->subscribers[i];
            if (s->subscription == NULL)
                continue;
            if (s->blocked) {
                s->blocked = false;
                subscription_resume(s->subscription);
            }
            read_pushes(world, s);
            if (s->cursor > s->acknowledged) {
                s->acknowledged = s->cursor;
                subscription_acknowledge(s->subscription, s->cursor - 1);
            }
        }
        if (world->call_count == 0 && world->letter_count == 0) {
            tick(world);
            read_all(world);
            return;
        }
    }
    ck_abort_msg("does not settle");
}

static void check_complete(struct world *world)
{
    for (unsigned i = 0; i < SUBSCRIBERS; i++) {
        struct subscriber *s = &world->subscribers[i];
        if (s->subscription == NULL)
            continue;
        ck_assert(s->active && s->is_caught_up == s->asks_caught_up);
        uint64_t end =
            s->stream_kind ? world->versions[s->partition][s->stream] : world->count[s->partition];
        if (s->started)
            ck_assert_uint_eq(s->next, end);
        else
            ck_assert_uint_ge(s->latest ? s->start_limit : s->start, end);
    }
}

static void run(uint64_t seed)
{
    struct world *world = world_new(seed);
    for (unsigned phase = 0; phase < 4; phase++) {
        for (unsigned step = 0; step < 1500; step++) {
            switch (world_random(world, 16)) {
            case 0:
            case 1:
            case 2:
                world_append(world);
                break;
            case 3:
            case 4:
            case 5:
            case 6:
                world_answer(world);
                break;
            case 7:
                if (world_random(world, 30) == 0)
                    world_crash(world);
                break;
            case 8:
                world_restart(world);
                if (world_random(world, 4) == 0)
                    tick(world);
                break;
            case 9:
            case 10:
            case 11:
                act(world, &world->subscribers[world_random(world, SUBSCRIBERS)]);
                break;
            default:
                world_deliver(world);
            }
        }
        settle(world);
        check_complete(world);
    }
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        if (world->subscribers[i].subscription != NULL)
            unsubscribe(&world->subscribers[i]);
    world_free(world);
}

START_TEST(no_gap_and_no_repeat)
{
    for (uint64_t seed = 1; seed <= 6; seed++)
        run((uint64_t)_i * 1000 + seed);
}
END_TEST

START_TEST(acknowledging_is_bounded)
{
    struct world *world = world_new(7);
    struct subscriber *s = &world->subscribers[0];
    do {
        if (s->subscription != NULL)
            unsubscribe(s);
        subscribe(world, s);
    } while (s->stream_kind || s->latest || s->partition != 0);
    for (unsigned i = 0; i < 400; i++)
        world_append(world);
    for (unsigned i = 0; i < 50; i++) {
        world_answer(world);
        world_deliver(world);
    }
    read_pushes(world, s);
    ck_assert_uint_eq(s->cursor, s->window);
    /* What was not sent can't be acknowledged, and no acknowledgement is taken back. */
    s->acknowledged = s->cursor;
    subscription_acknowledge(s->subscription, UINT64_MAX);
    subscription_acknowledge(s->subscription, 0);
    for (unsigned i = 0; i < 50; i++) {
        world_answer(world);
        world_deliver(world);
    }
    read_pushes(world, s);
    ck_assert_uint_eq(s->cursor, 2 * s->window);
    unsubscribe(s);
    world_free(world);
}
END_TEST

START_TEST(a_lost_tail_is_read_from_history)
{
    struct world *world = world_new(11);
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        subscribe(world, &world->subscribers[i]);
    settle(world);
    for (unsigned i = 0; i < 200; i++) {
        world_append(world);
        if (world->letter_count > 0 && world_random(world, 3) == 0)
            buf_release(&world->letters[--world->letter_count].list);
        settle(world);
    }
    /* An event of each stream shows what its subscribers missed. */
    for (uint32_t p = 0; p < PARTITIONS; p++)
        for (uint32_t s = 0; s < STREAMS; s++)
            for (uint64_t before = world->versions[p][s]; world->versions[p][s] == before;)
                world_append(world);
    settle(world);
    check_complete(world);
    for (unsigned i = 0; i < SUBSCRIBERS; i++)
        unsubscribe(&world->subscribers[i]);
    world_free(world);
}
END_TEST

static void answer_all(struct world *world)
{
    for (unsigned i = 0; world->call_count + world->letter_count > 0; i++) {
        ck_assert_uint_lt(i, 100000);
        world_answer(world);
        world_deliver(world);
    }
}

static bool has_caught_up(const struct subscriber *s)
{
    return memmem(s->out.ptr, s->out.len, "+caughtup", strlen("+caughtup")) != NULL;
}

/* To all partitions, from their first events. */
static struct subscriber *replay_all(struct world *world, uint64_t window)
{
    struct subscriber *s = &world->subscribers[0];
    struct partition_source_args partitions[PARTITIONS] = {{.partition = 0}, {.partition = 1}};
    struct subscribe_args args = {
        .count = PARTITIONS, .partitions = partitions, .window = window, .tells_caught_up = true};
    make_filter(s, &args.filter);
    s->subscription = subscription_new(world->hubs, s, &(struct uuid){{1}}, 3, &args, 1000,
                                       PARTITIONS, TIMEOUT_MS);
    buf_release(&args.filter);
    return s;
}

/* The window holds exactly the events that pass, or one less. */
START_TEST(caught_up_needs_no_room_in_the_window)
{
    struct world *world = world_new((uint64_t)_i);
    struct subscriber *s = &world->subscribers[0];
    uint64_t wanted = 0, lacking = (uint64_t)_i % 2;
    *s = (struct subscriber){.streams = 1, .names = 1};
    for (unsigned i = 0; i < 100; i++)
        world_append(world);
    for (uint32_t p = 0; p < PARTITIONS; p++)
        for (uint64_t i = 0; i < world->count[p]; i++)
            wanted += passes(s, &world->log[p][i]);
    replay_all(world, wanted - lacking);
    answer_all(world);
    ck_assert_int_eq(has_caught_up(s), lacking == 0);
    subscription_acknowledge(s->subscription, 0);
    answer_all(world);
    ck_assert(has_caught_up(s));
    unsubscribe(s);
    world_free(world);
}
END_TEST

/* Partition 0 has only new events. They get none of the window while partition 1 replays. */
START_TEST(writers_do_not_delay_caught_up)
{
    struct world *world = world_new(5);
    while (world->count[1] < 100)
        world_append(world);
    world->count[0] = 0;
    struct subscriber *s = replay_all(world, 1);
    const uint64_t stored = world->count[1];
    answer_all(world);
    while (world->count[0] < 1000)
        world_append(world);
    answer_all(world);
    for (uint64_t cursor = 0; cursor + 1 < stored; cursor++) {
        ck_assert(!has_caught_up(s));
        subscription_acknowledge(s->subscription, cursor);
        answer_all(world);
    }
    ck_assert(has_caught_up(s));
    unsubscribe(s);
    world_free(world);
}
END_TEST

START_TEST(a_creation_ends_in_time)
{
    struct world *world = world_new(3);
    struct subscriber *subscriber = &world->subscribers[0];
    subscribe(world, subscriber); /* nothing answers */
    subscriptions_tick(world->hubs, TIMEOUT_MS - 1);
    ck_assert_uint_eq(world->given_up, 0);
    subscriptions_tick(world->hubs, TIMEOUT_MS);
    ck_assert_uint_eq(world->given_up, 1);
    ck_assert_ptr_null(subscriber->subscription);
    ck_assert_uint_eq(world->call_count, 0);

    /* A bucket that is given up isn't waited for. */
    subscribe(world, subscriber);
    world->down = true;
    subscriptions_tick(world->hubs, 0);
    ck_assert_uint_eq(world->given_up, 2);
    world_free(world);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("subscription");
    tcase_set_timeout(tcase, 100);
    tcase_add_loop_test(tcase, no_gap_and_no_repeat, 0, 4);
    tcase_add_test(tcase, acknowledging_is_bounded);
    tcase_add_test(tcase, a_lost_tail_is_read_from_history);
    tcase_add_loop_test(tcase, caught_up_needs_no_room_in_the_window, 0, 20);
    tcase_add_test(tcase, writers_do_not_delay_caught_up);
    tcase_add_test(tcase, a_creation_ends_in_time);
    return run_case(tcase);
}

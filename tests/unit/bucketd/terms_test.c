/* Tests a segment's index of tags against brute force: in memory, after log truncations (*cuts*),
 * in its file, and with corruption. The last test bounds its size.
 *
 * The index maps a *term*, which is a hash, to the ascending *positions* (file offsets) of the
 * events that have it. An event with tags has two terms for each, one with its partition key and
 * one without, and a term for its name (event type). A *seek* finds a term's next position from a
 * given one, in either direction. */
#include "bucketd/core/index/terms.h"

#include "common/stream_name.h"
#include "tests/unit/bucketd/index_model.h"
#include "tests/unit/run.h"

#define EVENTS_MAX 3000U
#define TAGS       40U
#define KEYS       3U
#define NAMES      3U
#define TEXT_BYTES 64U
/* The slack covers the first chunks that the index allocates, however few terms recur. */
#define SLACK_BYTES (192U << 10)
/* The terms are those of the tags under each key and under any, and then those of the names. */
#define TERMS ((KEYS + 1) * TAGS + NAMES)

struct tagged_event {
    uint32_t position, key, name;
    uint64_t tags; /* a bit for each */
};

struct world {
    struct format_salt salt;
    struct term_space space;
    struct index *index;
    struct tagged_event events[EVENTS_MAX];
    uint32_t count, position;
    uint64_t seed;
    uint64_t terms[TERMS];
};

static const char *const names[NAMES] = {"Joined", "Left", "t0"};

static struct uuid key_of(uint32_t key)
{
    return (struct uuid){{1, (uint8_t)key}};
}

static uint32_t below(struct world *world, uint32_t bound)
{
    return (uint32_t)(next_random(&world->seed) % bound);
}

static struct world *world_new(uint64_t seed, bool narrow)
{
    struct world *world = calloc(1, sizeof *world);
    ck_assert_ptr_nonnull(world);
    world->salt = index_salt;
    if (narrow)
        term_space_narrow(&world->salt.cluster_id);
    world->space = term_space_of(&world->salt);
    world->index = index_new(seed, &world->salt);
    world->seed = seed;
    for (uint32_t i = 0; i < TERMS - NAMES; i++) {
        char text[TEXT_BYTES];
        const struct uuid key = key_of(i / TAGS);
        (void)snprintf(text, sizeof text, "t%u", i % TAGS);
        world->terms[i] = term_of_tag(&world->space, i / TAGS < KEYS ? &key : NULL, span_str(text));
    }
    for (uint32_t i = 0; i < NAMES; i++)
        world->terms[TERMS - NAMES + i] = term_of_name(&world->space, span_str(names[i]));
    return world;
}

static void world_free(struct world *world)
{
    index_free(world->index);
    free(world);
}

static void add_event(struct index *index, uint32_t number, struct index_event event)
{
    store_u32(event.event_id.bytes, number);
    event.sequence = event.version = number;
    event.stream = span_str("s");
    index_add(index, &event);
}

/* Low tags are common and high ones rare. An event may have none, or one twice. */
static void add_random(struct world *world, uint32_t count)
{
    for (; count > 0 && world->count < EVENTS_MAX; count--) {
        struct tagged_event event = {.key = below(world, KEYS), .name = below(world, NAMES)};
        char text[TEXT_BYTES];
        size_t len = 0;
        event.position = world->position += 1 + below(world, 3);
        for (uint32_t tags = below(world, 5); tags > 0; tags--) {
            const uint32_t tag = below(world, 2) * below(world, 1 + below(world, TAGS));
            len += (size_t)snprintf(text + len, sizeof text - len, "%st%u", len ? "," : "", tag);
            event.tags |= 1ULL << tag;
        }
        add_event(world->index, world->count,
                  (struct index_event){.partition_key = key_of(event.key),
                                       .name = span_str(names[event.name]),
                                       .event_tags = span_of(text, len),
                                       .position = event.position});
        world->events[world->count++] = event;
    }
}

static bool has_term(const struct world *world, const struct tagged_event *event, uint64_t term)
{
    for (uint64_t rest = event->tags; rest != 0; rest &= rest - 1) {
        const uint32_t tag = (uint32_t)__builtin_ctzll(rest);
        if (world->terms[event->key * TAGS + tag] == term ||
            world->terms[KEYS * TAGS + tag] == term)
            return true;
    }
    return event->tags != 0 && world->terms[TERMS - NAMES + event->name] == term;
}

static void check_seek(struct index *index, struct term_list *list, const uint32_t *positions,
                       uint32_t from, bool backward)
{
    uint32_t expected = 0, found = 0;
    for (uint32_t i = 0; i < list->count; i++) {
        if (backward ? positions[i] <= from : positions[i] >= from && expected == 0)
            expected = positions[i];
    }
    const enum err err = index_seek_term(index, list, from, backward, &found);
    if (err != (expected != 0 ? ERR_OK : ERR_NOTFOUND) || found != expected)
        ck_abort_msg("from %u: %s and %u, not %u", from, err_name(err), found, expected);
}

static void check_all(struct world *world, struct index *index)
{
    uint32_t positions[EVENTS_MAX], terms = 0;
    for (uint32_t t = 0; t < TERMS; t++) {
        uint32_t count = 0, first = 0;
        struct term_list list;
        for (uint32_t i = 0; i < world->count; i++) {
            if (has_term(world, &world->events[i], world->terms[t]))
                positions[count++] = world->events[i].position;
        }
        ck_assert_int_eq(index_find_term(index, world->terms[t], &list),
                         count > 0 ? ERR_OK : ERR_NOTFOUND);
        if (count == 0)
            continue;
        while (world->terms[first] != world->terms[t])
            first++;
        terms += first == t;
        ck_assert_uint_eq(list.count, count);
        for (unsigned i = 0; i < 12; i++) {
            const uint32_t near = positions[below(world, count)] + below(world, 3) - 1;
            check_seek(index, &list, positions, i < 8 ? near : i < 10 ? 0 : UINT32_MAX, i % 2 == 0);
        }
    }
    ck_assert_uint_eq(index_term_count(index), terms);
}

static struct index *write_and_open(struct mem_disk *disk, struct index *index,
                                    const struct format_salt *salt)
{
    struct index *opened = NULL;
    ck_assert_int_eq(index_write(index, &disk->disk, INDEX_DIR, salt), ERR_OK);
    ck_assert_int_eq(index_open(&disk->disk, INDEX_DIR, salt, &opened), ERR_OK);
    return opened;
}

static void cut(struct world *world, uint32_t events)
{
    for (; events > 0; events--, world->count--)
        index_pop(world->index);
    index_end_cut(world->index);
}

/* Odd rounds have terms of 8 bits, so that they collide. The last ones have lists of positions too
 * long for the chunks of memory in which the index keeps short ones. */
START_TEST(seeks_equal_brute_force)
{
    struct world *world = world_new((uint64_t)_i + 1, _i % 2 == 1);
    struct mem_disk *disk = disk_new();
    for (unsigned round = 0; round < (_i < 4 ? 6 : 1); round++) {
        add_random(world, _i < 4 ? 1 + below(world, 100) : EVENTS_MAX);
        cut(world, round == 3 ? world->count : below(world, world->count));
        check_all(world, world->index);
    }
    add_random(world, _i < 4 ? 100 : EVENTS_MAX);
    struct index *opened = write_and_open(disk, world->index, &world->salt);
    check_all(world, opened);
    ck_assert_int_eq(index_check_all(opened), ERR_OK);
    const struct buf *file = index_file_bytes_in(disk, INDEX_DIR, INDEX_TERMS);
    ck_assert_int_eq(index_dump(buf_span(file), ignore_line, NULL), ERR_OK);
    index_free(opened);
    disk_free(disk);
    world_free(world);
}
END_TEST

/* An event with the nil partition key has the key that is derived from its stream's name. */
START_TEST(a_key_that_is_not_stored_is_that_of_the_stream)
{
    const struct term_space space = term_space_of(&index_salt);
    const struct uuid key = stream_name_key(&(struct uuid){0}, span_str("s"));
    struct index *index = index_new(1, &index_salt);
    add_event(index, 0, (struct index_event){.event_tags = span_str("a"), .position = 7});
    ck_assert(index_term_has(index, term_of_tag(&space, &key, span_str("a")), 7));
    index_free(index);
}
END_TEST

/* A seek goes on from where the last one ended, in steps that double, and then bisects. So it takes
 * about twice the logarithm of its distance. */
START_TEST(short_seeks_take_few_steps)
{
    const struct term_space space = term_space_of(&index_salt);
    struct index *index = index_new(1, &index_salt);
    struct term_list list;
    uint32_t found = 0;
    for (uint32_t i = 0; i < 1U << 14; i++)
        add_event(index, i, (struct index_event){.event_tags = span_str("hot"), .position = i});
    ck_assert_int_eq(index_find_term(index, term_of_tag(&space, NULL, span_str("hot")), &list),
                     ERR_OK);
    const struct {
        uint32_t from, steps_max;
    } seeks[] = {{UINT32_MAX, 1}, {16380, 5}, {100, 2 * 14 + 1}, {99, 2}, {101, 4}};
    for (size_t i = 0; i < sizeof seeks / sizeof *seeks; i++) {
        list.steps = 0;
        ck_assert_int_eq(index_seek_term(index, &list, seeks[i].from, true, &found), ERR_OK);
        ck_assert_uint_le(list.steps, seeks[i].steps_max);
    }
    index_free(index);
}
END_TEST

/* Returns whether a lookup or a seek has met the corruption. None may report a term as absent. */
static bool meets_damage(struct world *world, struct mem_disk *disk)
{
    struct index *index = NULL;
    bool met = false;
    ck_assert_int_eq(index_open(&disk->disk, INDEX_DIR, &world->salt, &index), ERR_OK);
    for (uint32_t t = 0; t < TERMS; t++) {
        struct term_list list;
        uint32_t found;
        if (index_find_term(world->index, world->terms[t], &list) != ERR_OK)
            continue;
        enum err err = index_find_term(index, world->terms[t], &list);
        if (err == ERR_OK)
            err = index_seek_term(index, &list, 0, false, &found);
        ck_assert(err == ERR_OK || err == ERR_CORRUPT);
        met |= err == ERR_CORRUPT;
    }
    ck_assert(met == (index_check_all(index) != ERR_OK));
    index_free(index);
    return met;
}

START_TEST(a_bad_file_is_never_taken_for_no_tags)
{
    struct world *world = world_new(1, false), *other = world_new(2, false);
    struct mem_disk *disk = disk_new();
    struct buf stale = {0};
    add_random(world, 300);
    add_random(other, 300);
    index_free(write_and_open(disk, other->index, &other->salt));
    buf_append_span(&stale, buf_span(index_file_bytes_in(disk, INDEX_DIR, INDEX_TERMS)));
    index_free(write_and_open(disk, world->index, &world->salt));
    struct buf *file = index_file_bytes_in(disk, INDEX_DIR, INDEX_TERMS);
    ck_assert(!meets_damage(world, disk));
    for (size_t at = 0; at < file->len; at += 499) {
        file->ptr[at] ^= 1;
        ck_assert(meets_damage(world, disk));
        file->ptr[at] ^= 1;
    }
    memset(file->ptr, 0, file->len);
    ck_assert(meets_damage(world, disk));
    mem_disk_resize(disk, INDEX_DIR "/" INDEX_TERMS_FILE, stale.len);
    memcpy(index_file_bytes_in(disk, INDEX_DIR, INDEX_TERMS)->ptr, stale.ptr, stale.len);
    ck_assert(meets_damage(world, disk));
    ck_assert_int_eq(disk->disk.ops->unlink(&disk->disk, INDEX_DIR "/" INDEX_TERMS_FILE), ERR_OK);
    ck_assert(meets_damage(world, disk));
    buf_release(&stale);
    disk_free(disk);
    world_free(world);
    world_free(other);
}
END_TEST

/* The test leaves out index_end_cut, which takes the popped events' terms away. */
START_TEST(the_check_finds_terms_of_events_that_were_cut)
{
    struct world *world = world_new(1, false);
    struct mem_disk *disk = disk_new();
    add_random(world, 50);
    for (unsigned i = 0; i < 10; i++)
        index_pop(world->index);
    struct index *opened = write_and_open(disk, world->index, &world->salt);
    ck_assert_int_eq(index_check_all(opened), ERR_CORRUPT);
    index_free(opened);
    disk_free(disk);
    world_free(world);
}
END_TEST

START_TEST(tags_that_were_cut_leave_no_trace_in_the_files)
{
    uint64_t hashes[2];
    for (unsigned tagged = 0; tagged < 2; tagged++) {
        struct world *world = world_new(1, false);
        struct mem_disk *disk = disk_new();
        add_event(world->index, world->count++, (struct index_event){.name = span_str("Plain")});
        add_random(world, tagged * 20);
        cut(world, tagged * 20);
        index_free(write_and_open(disk, world->index, &world->salt));
        ck_assert_ptr_null(mem_disk_bytes(disk, INDEX_DIR "/" INDEX_TERMS_FILE));
        hashes[tagged] = mem_disk_hash(disk, "idx");
        disk_free(disk);
        world_free(world);
    }
    ck_assert_uint_eq(hashes[0], hashes[1]);
}
END_TEST

/* The test adds the largest transaction: 100 events with 1,000 new tags each. Halfway, the hash
 * table has just doubled, and a tag takes the most memory. */
START_TEST(a_tag_that_occurs_once_is_small)
{
    struct index *index = index_new(1, &index_salt), *plain = index_new(1, &index_salt);
    struct mem_disk *disk = disk_new();
    struct buf text = {0};
    size_t tags = 0;
    for (uint32_t i = 0; i < 100; i++) {
        for (text.len = 0; text.len == 0 || tags % EVENT_TAGS_MAX != 0; tags++)
            buf_printf(&text, "%sorder:%zu", text.len > 0 ? "," : "", tags);
        add_event(index, i, (struct index_event){.event_tags = buf_span(&text), .position = i});
        add_event(plain, i, (struct index_event){.position = i});
        if (i >= 50)
            ck_assert_uint_le(index_memory(index) - index_memory(plain), 75 * tags + SLACK_BYTES);
    }
    ck_assert_uint_le(index_memory(index) - index_memory(plain), 75 * tags);
    ck_assert_uint_eq(index_term_count(index), 2 * tags + 1);
    index_free(write_and_open(disk, index, &index_salt));
    ck_assert_uint_le(index_file_bytes_in(disk, INDEX_DIR, INDEX_TERMS)->len, 42 * tags);
    buf_release(&text);
    disk_free(disk);
    index_free(index);
    index_free(plain);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("terms");
    tcase_set_timeout(tcase, 120);
    tcase_add_loop_test(tcase, seeks_equal_brute_force, 0, 6);
    tcase_add_test(tcase, a_key_that_is_not_stored_is_that_of_the_stream);
    tcase_add_test(tcase, short_seeks_take_few_steps);
    tcase_add_test(tcase, a_bad_file_is_never_taken_for_no_tags);
    tcase_add_test(tcase, the_check_finds_terms_of_events_that_were_cut);
    tcase_add_test(tcase, tags_that_were_cut_leave_no_trace_in_the_files);
    tcase_add_test(tcase, a_tag_that_occurs_once_is_small);
    return run_case(tcase);
}

/* Tests event filters: what passes, which packed filters from another process are refused, and what
 * they cost. A filter is a list of *words*. An event must match one of its stream patterns and one
 * of its names (event types), where it has any. A query also has a partition key, which the event
 * must have, or *items*, or both. An event must then match one item: one of its names, and all of
 * its tags.
 *
 * A word's `kind` is plain, key, item, item name or item tag. Only for a plain word does `is_name`
 * choose between an event type and a glob pattern. filter_new builds a filter from the packed list,
 * and gives NULL for an empty one. The stream `$deletions` has a further rule, stated at its
 * test. */
#include "proto/filter.h"

#include <stdio.h>

#include "common/glob.h"
#include "common/limits.h"
#include "common/stream_name.h"
#include "tests/sim/prng.h"
#include "tests/unit/run.h"

static void add(struct buf *list, bool is_name, const char *text)
{
    rec_pack_filter_word(list,
                         &(struct rec_filter_word){.is_name = is_name, .text = span_str(text)});
}

/* Makes the filter, and overwrites the list to show that the filter doesn't refer to it. */
static struct filter *make(struct buf *list)
{
    struct filter *filter;
    ck_assert_int_eq(filter_new(buf_span(list), &filter), ERR_OK);
    if (list->len > 0)
        memset(list->ptr, 0xee, list->len);
    buf_release(list);
    return filter;
}

static bool lets(const struct filter *filter, const char *stream, const char *name)
{
    return filter_passes(
        filter, &(struct filter_event){.stream = span_str(stream), .name = span_str(name)});
}

START_TEST(any_pattern_and_any_name)
{
    struct buf list = {0};
    add(&list, true, "Paid");
    add(&list, false, "cart-*");
    add(&list, true, "");
    add(&list, false, "order-[1-3]");
    struct filter *filter = make(&list);
    ck_assert(lets(filter, "cart-7", "Paid") && lets(filter, "order-2", "Paid"));
    ck_assert(lets(filter, "cart-", ""));
    ck_assert(!lets(filter, "order-4", "Paid") && !lets(filter, "cart", "Paid"));
    ck_assert(!lets(filter, "cart-7", "paid") && !lets(filter, "cart-7", "Paid2"));
    ck_assert_uint_eq(filter->name_count, 2);
    ck_assert(span_equal(filter_names(filter)[0], span_str("Paid")));

    /* The packed form, which is sent to other processes, gives the same filter. */
    struct filter *copy;
    ck_assert_int_eq(filter_new(filter->packed, &copy), ERR_OK);
    filter_free(filter);
    ck_assert(lets(copy, "order-3", "Paid") && !lets(copy, "order-3", "Sent"));
    filter_free(copy);
}
END_TEST

START_TEST(one_kind_of_words)
{
    struct buf list = {0};
    ck_assert_ptr_null(make(&list));
    add(&list, true, "Paid");
    struct filter *filter = make(&list);
    ck_assert(lets(filter, "anything", "Paid") && !lets(filter, "anything", "Sent"));
    filter_free(filter);
    add(&list, false, "*-7");
    filter = make(&list);
    ck_assert(lets(filter, "cart-7", "Sent") && !lets(filter, "cart-77", "Sent"));
    filter_free(filter);
}
END_TEST

/* Too many or too long words are ERR_INVALID, and a truncated list is ERR_CORRUPT. */
START_TEST(what_is_refused)
{
    struct buf list = {0};
    struct filter *filter;
    char text[STREAM_PATTERN_LEN_MAX + 2];
    memset(text, 'x', sizeof text - 1);
    text[sizeof text - 1] = '\0';
    for (unsigned names = 0; names < 2; names++) {
        unsigned len_max = names ? EVENT_NAME_LEN_MAX : STREAM_PATTERN_LEN_MAX;
        for (unsigned i = 0; i < FILTER_WORDS_MAX; i++)
            add(&list, names, text + sizeof text - 1 - len_max);
        ck_assert_int_eq(filter_new(buf_span(&list), &filter), ERR_OK);
        filter_free(filter);
        add(&list, names, "x");
        ck_assert_int_eq(filter_new(buf_span(&list), &filter), ERR_INVALID);
        list.len = 0;
        add(&list, names, text + sizeof text - 2 - len_max);
        ck_assert_int_eq(filter_new(buf_span(&list), &filter), ERR_INVALID);
        list.len = 0;
    }
    add(&list, true, "Paid");
    for (size_t len = 1; len < list.len; len++)
        ck_assert_int_eq(filter_new(span_of(list.ptr, len), &filter), ERR_CORRUPT);
    buf_release(&list);
}
END_TEST

/* Draws a text of few different characters, so that texts often begin with each other. */
static void draw(struct prng *prng, const char *characters, char text[static 8])
{
    const uint64_t len = prng_below(prng, 7);
    for (uint64_t i = 0; i < len; i++)
        text[i] = characters[prng_below(prng, strlen(characters))];
    text[len] = '\0';
}

START_TEST(all_patterns_at_once_are_as_each_in_turn)
{
    struct prng prng = {.state = 1};
    unsigned passed = 0, tried = 0;
    for (unsigned round = 0; round < 2000; round++) {
        char patterns[12][8], stream[8];
        const uint64_t count = prng_range(&prng, 1, 12);
        struct buf list = {0};
        for (uint64_t i = 0; i < count; i++) {
            draw(&prng, "aaaabbbb**?[]\\", patterns[i]);
            add(&list, false, patterns[i]);
        }
        struct filter *filter = make(&list);
        for (unsigned k = 0; k < 20; k++, tried++) {
            bool matches = false;
            draw(&prng, "aaabbb*", stream);
            for (uint64_t i = 0; i < count; i++)
                matches |= glob_match(span_str(patterns[i]), span_str(stream));
            ck_assert_msg(lets(filter, stream, "Any") == matches, "round %u: %s", round, stream);
            passed += matches;
        }
        filter_free(filter);
    }
    ck_assert(passed > tried / 10 && passed < tried - tried / 10);
}
END_TEST

/* The cost matters because a scan with an expensive filter gets shorter chunks. */
START_TEST(the_cost_grows_with_patterns_and_names)
{
    struct buf list = {0};
    add(&list, false, "cart-*");
    struct filter *small = make(&list);
    for (unsigned i = 0; i < FILTER_WORDS_MAX; i++)
        add(&list, false, "*aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaab");
    struct filter *large = make(&list);
    struct span stream = span_str("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa");
    ck_assert_uint_gt(filter_cost(large, &(struct filter_event){.stream = stream}),
                      100 * filter_cost(small, &(struct filter_event){.stream = stream}));
    filter_free(small);
    filter_free(large);
}
END_TEST

/* The server logs deletions in the stream `$deletions`, with the types Erased, Deleted, Trimmed and
 * Configured. Clients use those types too, so such a record passes only if the filter asks for it:
 * by a matching pattern that begins with `$` (also as `\$` or `[$]`), or by exactly `*` in a filter
 * without types. `**` is no such pattern. An event of any other type is an old client's own, and
 * passes as usual. In a row, NULL leaves that word out. */
START_TEST(event_types_want_deletions_only_by_the_name_of_their_stream)
{
    static const struct {
        const char *pattern, *name;
        bool passes;
    } rows[] = {
        {NULL, "Deleted", false},      {NULL, "Erased", false},    {NULL, "Trimmed", false},
        {"*", "Deleted", false},       {"*s", "Deleted", false},   {"$deletions", "Deleted", true},
        {"$del*", "Trimmed", true},    {"*", NULL, true},          {"$deletions", NULL, true},
        {NULL, "OfAnOldClient", true}, {"*s", NULL, false},        {"?deletions", NULL, false},
        {"**", NULL, false},           {"[^a]*", NULL, false},     {"$*", NULL, true},
        {"\\$del*", NULL, true},       {"[$]del*", "Erased", true}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct buf list = {0};
        const char *name = rows[i].name != NULL ? rows[i].name : "Deleted";
        if (rows[i].pattern != NULL)
            add(&list, false, rows[i].pattern);
        if (rows[i].name != NULL)
            add(&list, true, name);
        struct filter *filter = make(&list);
        ck_assert_msg(lets(filter, "$deletions", name) == rows[i].passes, "row %zu", i);
        ck_assert(rows[i].pattern != NULL || lets(filter, "document-1", name));
        filter_free(filter);
    }
}
END_TEST

static bool lets_tagged(const struct filter *filter, const char *name, const char *tags)
{
    return filter_passes(filter, &(struct filter_event){.stream = span_str("school"),
                                                        .name = span_str(name),
                                                        .tags = span_str(tags)});
}

/* The items are: the tags a and b; the tag a with the type Joined or Left; and the type Closed.
 * Names and tags belong to the last item, and tags are separated by commas. */
START_TEST(any_item_with_one_of_its_names_and_all_of_its_tags)
{
    struct buf list = {0};
    filter_pack_item(&list);
    filter_pack_item_tags(&list, span_str("b,a"));
    filter_pack_item(&list);
    filter_pack_item_name(&list, span_str("Joined"));
    filter_pack_item_tags(&list, span_str("a"));
    filter_pack_item_name(&list, span_str("Left"));
    filter_pack_item(&list);
    filter_pack_item_name(&list, span_str("Closed"));
    ck_assert(filter_list_is_query(buf_span(&list)));
    struct filter *filter = make(&list);
    /* filter_parts tells which fields of an event the filter needs: always the stream, and here the
     * tags. */
    ck_assert(filter_is_query(filter) && filter_parts(filter) == (PART_STREAM | PART_TAGS));
    ck_assert(lets_tagged(filter, "Any", "a,c,b") && lets_tagged(filter, "Left", "a,a"));
    ck_assert(lets_tagged(filter, "Closed", "") && lets_tagged(filter, "Closed", "z"));
    ck_assert(!lets_tagged(filter, "Any", "a,a") && !lets_tagged(filter, "Any", "ab,b"));
    ck_assert(!lets_tagged(filter, "Joined", "b") && !lets_tagged(filter, "Joined", ""));
    filter_free(filter);
}
END_TEST

/* Draws up to `most` words, with repeats, and returns them as bits. Low ones are more frequent.
 * Types and tags share their texts. */
static uint64_t draw_words(struct prng *prng, uint64_t most, struct buf *list,
                           void (*add_word)(struct buf *, struct span))
{
    uint64_t words = 0;
    for (uint64_t left = prng_range(prng, 0, most); left > 0; left--) {
        char text[8];
        const unsigned word = (unsigned)prng_below(prng, prng_range(prng, 1, 64));
        add_word(list, span_of(text, (size_t)snprintf(text, sizeof text, "w%u", word)));
        words |= 1ULL << word;
    }
    return words;
}

static void join_tag(struct buf *tags, struct span tag)
{
    buf_append(tags, ",", tags->len > 0);
    buf_append_span(tags, tag);
}

START_TEST(all_items_at_once_are_as_each_in_turn)
{
    enum { ITEMS_MAX = QUERY_WORDS_MAX / 4 };
    struct prng prng = {.state = 2};
    unsigned passed = 0, tried = 0;
    for (unsigned round = 0; round < 600; round++) {
        uint64_t names[ITEMS_MAX], tags[ITEMS_MAX];
        const uint64_t count = prng_range(&prng, 1, round % 8 == 0 ? ITEMS_MAX : 12);
        struct buf list = {0};
        for (uint64_t i = 0; i < count; i++) {
            filter_pack_item(&list);
            do {
                names[i] = draw_words(&prng, 4, &list, filter_pack_item_name);
                tags[i] = draw_words(&prng, 4, &list, filter_pack_item_tags);
            } while (names[i] == 0 && tags[i] == 0);
        }
        struct filter *filter = make(&list);
        for (unsigned k = 0; k < 40; k++, tried++) {
            list.len = 0;
            const uint64_t has = draw_words(&prng, 40, &list, join_tag);
            const unsigned name = (unsigned)prng_below(&prng, prng_range(&prng, 1, 64));
            char text[8];
            snprintf(text, sizeof text, "w%u", name);
            const struct filter_event event = {.name = span_str(text), .tags = buf_span(&list)};
            bool matches = false;
            for (uint64_t i = 0; i < count; i++)
                matches |= (tags[i] & ~has) == 0 && (names[i] == 0 || (names[i] >> name & 1) != 0);
            ck_assert_msg(filter_passes(filter, &event) == matches, "round %u, event %u", round, k);
            passed += matches;
        }
        buf_release(&list);
        filter_free(filter);
    }
    ck_assert(passed > tried / 10 && passed < tried - tried / 10);
}
END_TEST

/* An event with the nil partition key has the key that is derived from its stream's name. As in
 * Redis Cluster, only a hash tag in braces counts if the name has one. */
START_TEST(a_key_is_the_told_one_or_that_of_the_stream)
{
    const struct uuid key = stream_name_key(&(struct uuid){0}, span_str("school"));
    struct buf list = {0};
    filter_pack_key(&list, &key);
    struct filter *filter = make(&list);
    ck_assert(lets(filter, "school", "Any") && lets(filter, "course-1{school}", "Any"));
    ck_assert(!lets(filter, "shop", "Any"));
    struct filter_event event = {.partition_key = key, .stream = span_str("shop")};
    ck_assert(filter_passes(filter, &event));
    event = (struct filter_event){.partition_key = {{1}}, .stream = span_str("school")};
    ck_assert(!filter_passes(filter, &event));
    filter_free(filter);
}
END_TEST

START_TEST(what_is_refused_of_a_query)
{
    /* Each row has a letter for each word, by its kind: plain, key, item, name, tag, or `?` for an
     * unknown one. A filter has at most one key. An item must be followed at once by a name or a
     * tag, and those need an item before them. */
    static const char *const rows[] = {"kk", "i", "iit", "iti", "ipt", "t", "kn", "?"};
    struct buf list = {0};
    struct filter *filter;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++, list.len = 0) {
        for (const char *letter = rows[i]; *letter != '\0'; letter++) {
            const uint64_t kind = strcspn("pkint", (const char[]){*letter, '\0'});
            const struct span text = span_of("0123456789abcdef", kind == FILTER_ITEM ? 0 : 16);
            rec_pack_filter_word(&list, &(struct rec_filter_word){.kind = kind, .text = text});
        }
        ck_assert_msg(filter_new(buf_span(&list), &filter) == ERR_INVALID, "%s", rows[i]);
    }
    /* Items, their names and their tags may each number QUERY_WORDS_MAX, and no more. */
    for (unsigned i = 0; i < QUERY_WORDS_MAX; i++) {
        filter_pack_item(&list);
        filter_pack_item_name(&list, span_str("Joined"));
        filter_pack_item_tags(&list, span_str(i + 1 < QUERY_WORDS_MAX ? "a" : "b"));
    }
    ck_assert_int_eq(filter_new(buf_span(&list), &filter), ERR_OK);
    ck_assert(lets_tagged(filter, "Joined", "b") && !lets_tagged(filter, "Left", "a,b"));
    filter_free(filter);
    filter_pack_item_tags(&list, span_str("c"));
    ck_assert_int_eq(filter_new(buf_span(&list), &filter), ERR_INVALID);
    buf_release(&list);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("filter");
    tcase_add_test(tcase, any_pattern_and_any_name);
    tcase_add_test(tcase, one_kind_of_words);
    tcase_add_test(tcase, what_is_refused);
    tcase_add_test(tcase, event_types_want_deletions_only_by_the_name_of_their_stream);
    tcase_add_test(tcase, all_patterns_at_once_are_as_each_in_turn);
    tcase_add_test(tcase, the_cost_grows_with_patterns_and_names);
    tcase_add_test(tcase, any_item_with_one_of_its_names_and_all_of_its_tags);
    tcase_add_test(tcase, all_items_at_once_are_as_each_in_turn);
    tcase_add_test(tcase, a_key_is_the_told_one_or_that_of_the_stream);
    tcase_add_test(tcase, what_is_refused_of_a_query);
    return run_case(tcase);
}

/* Tests the filter index, which lets a new event be compared only with the readers' filters that
 * may want it. A *clue* is something without which no event passes a filter: a tag, an event type
 * (*name*), a literal part of a pattern, a key or a partition. A filter moves on to its next clue
 * when one proves common. The index must never keep an event from a filter that it passes, and
 * `compared` counts the filters that it had to try. clues_look shows it event i of a batch, and
 * clues_allow tells whether a filter may want that event.
 *
 * A filter is a list of words: glob patterns for streams, event types, and query *items*, each of
 * which wants all of its tags and one of its types. A *wish* is up to two filters and a partition,
 * which an event must all satisfy, and a `clue_set` is its entry in the index. clues_begin starts a
 * batch, and clues_take_found returns each set that wants an event of it. */
#include "proto/clues.h"

#include <stdio.h>

#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define FILTERS 40U
#define EVENTS  70U

struct indexed {
    struct filter *filter;
    struct clue_set set;
};

static void add_word(struct buf *list, bool is_name, const char *text)
{
    rec_pack_filter_word(list,
                         &(struct rec_filter_word){.is_name = is_name, .text = span_str(text)});
}

/* Adds a query item that has a name, tags, or both. */
static void add_item(struct buf *list, struct prng *prng)
{
    static const char *const tags[] = {"", "a", "b", "b,a", "c"};
    const char *text = tags[prng_below(prng, 5)];
    filter_pack_item(list);
    filter_pack_item_tags(list, span_str(text));
    if (text[0] == '\0' || prng_below(prng, 2) == 0)
        filter_pack_item_name(list, span_str("a"));
}

static void look(struct clues *clues, uint64_t i, const char *stream, const char *tags)
{
    clues_look(clues, i, 0,
               &(struct filter_event){
                   .stream = span_str(stream), .name = span_str("Paid"), .tags = span_str(tags)});
}

static void enter(struct clues *clues, struct indexed *indexed, struct buf *list)
{
    ck_assert_int_eq(filter_new(buf_span(list), &indexed->filter), ERR_OK);
    buf_release(list);
    clues_add(clues, &indexed->set, &(struct clue_wish){{indexed->filter}, CLUES_ANY_PARTITION});
}

static void leave_all(struct clues *clues, struct indexed *all)
{
    for (uint32_t i = 0; i < FILTERS; i++) {
        clues_remove(clues, &all[i].set);
        filter_free(all[i].filter);
    }
    ck_assert(clues->sets == 0 && clues->index.count == 0 && clues->index.cells == NULL);
}

static const char *invent(struct prng *prng, const char *alphabet, uint64_t len_max, char *text)
{
    const uint64_t len = prng_range(prng, 1, len_max);
    for (uint64_t i = 0; i < len; i++)
        text[i] = alphabet[prng_below(prng, strlen(alphabet))];
    text[len] = '\0';
    return text;
}

/* A set keeps a bit for each event's index modulo 64, so batches of up to 70 cover the wrap. */
START_TEST(what_passes_is_allowed)
{
    struct prng prng = {(uint64_t)_i};
    struct clues clues = {0};
    struct indexed all[FILTERS];
    char text[8], streams[EVENTS][8], names[EVENTS][8];
    for (uint32_t i = 0; i < FILTERS; i++) {
        struct buf list = {0};
        for (uint64_t left = prng_below(&prng, 4); left > 0; left--)
            add_word(&list, false, invent(&prng, "aaabbb***?[]\\", 5, text));
        if (list.len == 0 || prng_below(&prng, 2) == 0)
            add_word(&list, true, invent(&prng, "ab", 2, text));
        for (uint64_t left = i % 3; left > 0; left--)
            add_item(&list, &prng);
        enter(&clues, &all[i], &list);
    }
    static const char *const tags[] = {"", "a", "c,b", "a,b"};
    struct filter_event events[EVENTS];
    uint32_t passed = 0;
    for (uint32_t batch = 0; batch < 20; batch++) {
        const uint64_t count = prng_range(&prng, 1, EVENTS);
        clues_begin(&clues);
        for (uint64_t k = 0; k < count; k++) {
            events[k] = (struct filter_event){
                .stream = span_str(invent(&prng, "aaabbb*[\\", 5, streams[k])),
                .name = span_str(invent(&prng, "ab", 2, names[k])),
                .tags = span_str(tags[prng_below(&prng, 4)])};
            clues_look(&clues, k, 0, &events[k]);
        }
        for (uint64_t n = 0; n < count * FILTERS; n++) {
            const struct indexed *one = &all[n % FILTERS];
            const uint64_t k = n / FILTERS;
            if (!filter_passes(one->filter, &events[k]))
                continue;
            passed++;
            if (!clues_allow(&clues, &one->set, k))
                ck_abort_msg("%s %s", streams[k], names[k]);
        }
    }
    ck_assert(passed > 0);
    leave_all(&clues, all);
}
END_TEST

/* Filter i has the patterns for the numbers 100 i to 100 i + 99, so 742 belongs to filter 7. */
START_TEST(only_the_filter_that_is_meant_is_tried)
{
    static const char *const forms[][2] = {
        {"cart-", "-*"}, {"*-", "-x"}, {"?a*t-", "-[xy]"}, {"cart\\-", "-x"}};
    struct clues clues = {0};
    struct indexed all[FILTERS];
    for (uint32_t i = 0; i < FILTERS; i++) {
        struct buf list = {0};
        for (uint32_t k = 0; k < 100; k++) {
            char pattern[32];
            snprintf(pattern, sizeof pattern, "%s%05u%s", forms[_i][0], 100 * i + k, forms[_i][1]);
            add_word(&list, false, pattern);
        }
        enter(&clues, &all[i], &list);
    }
    clues_begin(&clues);
    look(&clues, 0, "cart-none", ""); /* the filters give up a prefix that all share */
    clues.compared = 0;
    look(&clues, 0, "cart-00742-x", "");
    ck_assert_uint_eq(clues.compared, 1);
    look(&clues, 1, "order-1", "");
    for (uint32_t i = 0; i < FILTERS; i++)
        ck_assert(clues_allow(&clues, &all[i].set, 0) == (i == 7) &&
                  !clues_allow(&clues, &all[i].set, 1));
    ck_assert(clues_take_found(&clues) == &all[7].set && clues_take_found(&clues) == NULL);
    clues_begin(&clues);
    ck_assert(!clues_allow(&clues, &all[7].set, 0));
    leave_all(&clues, all);
}
END_TEST

START_TEST(only_the_filter_of_a_tag_is_tried)
{
    struct clues clues = {0};
    struct indexed all[FILTERS];
    for (uint32_t i = 0; i < FILTERS; i++) {
        struct buf list = {0};
        char tag[32];
        snprintf(tag, sizeof tag, "course:%u", i);
        filter_pack_item(&list);
        filter_pack_item_tags(&list, span_str(tag));
        enter(&clues, &all[i], &list);
    }
    clues_begin(&clues);
    look(&clues, 0, "course:8", "student:1,course:7");
    ck_assert_uint_eq(clues.compared, 1);
    for (uint32_t i = 0; i < FILTERS; i++)
        ck_assert(clues_allow(&clues, &all[i].set, 0) == (i == 7));
    leave_all(&clues, all);
}
END_TEST

/* The events satisfy all but one part of each wish. By `_i`, that rare part is a tag, a part of the
 * pattern, the type, the key or the partition. Each filter must arrive at it within three
 * comparisons on average, instead of one for each of the 100 events. */
START_TEST(a_filter_moves_on_to_a_rare_clue)
{
    struct clues clues = {0};
    struct indexed all[FILTERS];
    for (uint32_t i = 0; i < FILTERS; i++) {
        struct buf list = {0};
        filter_pack_item(&list);
        filter_pack_item_tags(&list, span_str(_i == 0 ? "all,rare" : "all"));
        add_word(&list, false, _i == 1 ? "cart-*-rare" : "cart-*");
        add_word(&list, true, _i == 2 ? "Rare" : "Paid");
        if (_i == 3)
            filter_pack_key(&list, &(struct uuid){{1}});
        ck_assert_int_eq(filter_new(buf_span(&list), &all[i].filter), ERR_OK);
        buf_release(&list);
        clues_add(&clues, &all[i].set, &(struct clue_wish){{NULL, all[i].filter}, _i == 4});
    }
    for (uint32_t k = 0; k < 100; k++) {
        clues_begin(&clues);
        look(&clues, 0, "cart-1", "all");
        ck_assert_ptr_null(clues_take_found(&clues));
    }
    ck_assert_uint_le(clues.compared, 3 * (uint64_t)FILTERS);
    leave_all(&clues, all);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("clues");
    tcase_add_loop_test(tcase, what_passes_is_allowed, 0, 20);
    tcase_add_loop_test(tcase, only_the_filter_that_is_meant_is_tried, 0, 4);
    tcase_add_test(tcase, only_the_filter_of_a_tag_is_tried);
    tcase_add_loop_test(tcase, a_filter_moves_on_to_a_rare_clue, 0, 5);
    return run_case(tcase);
}

/* The buckets' parts of a consumer group are added up by their label, and their oldest pending
 * event counts. */
#include "supervisor/node/group_figures.h"

#include <stdlib.h>

#include "common/limits.h"
#include "supervisor/node/stats.h"

struct figures {
    struct span label;
    uint64_t lag, pending, parked, oldest_us, acknowledged, delayed;
};

static void read_teller(const struct metrics_teller *teller, struct buf *list);
static size_t merge(struct figures *list, size_t count);
static int by_label(const void *a, const void *b);
static int by_age(const void *a, const void *b);

void group_figures_add_up(const struct metrics_teller *tellers, unsigned count, struct buf *out)
{
    struct buf all = {0};
    for (unsigned i = 0; i < count; i++) {
        if (tellers[i].source == METRICS_BUCKET)
            read_teller(&tellers[i], &all);
    }
    if (all.len == 0)
        return;
    struct figures *list = BUF_ITEMS(struct figures, &all);
    size_t groups = merge(list, BUF_COUNT(struct figures, &all));
    qsort(list, groups, sizeof *list, by_age);
    for (const struct figures *f = list; f < list + min_u64(groups, GROUP_FIGURES_MAX); f++) {
        int len = (int)f->label.len;
        const char *label = (const char *)f->label.ptr;
        buf_printf(out,
                   "lag_%.*s %lu\npending_%.*s %lu\nparked_%.*s %lu\noldest_%.*s_us %lu\n"
                   "acknowledged_%.*s %lu\ndelayed_%.*s %lu\n",
                   len, label, f->lag, len, label, f->pending, len, label, f->parked, len, label,
                   f->oldest_us, len, label, f->acknowledged, len, label, f->delayed);
    }
    buf_release(&all);
}

static void read_teller(const struct metrics_teller *teller, struct buf *list)
{
    struct span text = buf_span(&teller->text), name, value;
    while (stats_next(&text, &name, &value)) {
        const uint8_t *space = memchr(value.ptr, ' ', value.len);
        if (!span_equal(name, span_str("group")) || space == NULL)
            continue;
        struct figures figures = {.label = span_of(value.ptr, (size_t)(space - value.ptr))};
        value = span_of(space + 1, value.len - figures.label.len - 1);
        figures.lag = stats_take_number(&value);
        figures.pending = stats_take_number(&value);
        figures.parked = stats_take_number(&value);
        figures.oldest_us = stats_take_number(&value);
        figures.acknowledged = stats_take_number(&value);
        figures.delayed = stats_take_number(&value);
        BUF_PUSH(struct figures, list, figures);
    }
}

/* Merges the parts with the same label, and returns how many are left. */
static size_t merge(struct figures *list, size_t count)
{
    struct figures *last = list;
    qsort(list, count, sizeof *list, by_label);
    for (const struct figures *next = list + 1; next < list + count; next++) {
        if (by_label(last, next) != 0) {
            *++last = *next;
            continue;
        }
        last->lag += next->lag;
        last->pending += next->pending;
        last->delayed += next->delayed;
        last->parked += next->parked;
        last->oldest_us = max_u64(last->oldest_us, next->oldest_us);
        last->acknowledged += next->acknowledged;
    }
    return (size_t)(last - list) + 1;
}

static int by_label(const void *a, const void *b)
{
    const struct figures *x = a, *y = b;
    return span_compare(x->label, y->label);
}

static int by_age(const void *a, const void *b)
{
    const struct figures *x = a, *y = b;
    if (x->oldest_us != y->oldest_us)
        return x->oldest_us > y->oldest_us ? -1 : 1;
    return by_label(a, b);
}

/* Goes through metrics.def, and for each metric through all that tell it: its values must stand
 * together. */
#include "supervisor/node/metrics.h"

#include <stdio.h>

#include "common/histogram.h"
#include "supervisor/node/group_figures.h"
#include "supervisor/node/stats.h"

enum metric_type { METRIC_GAUGE, METRIC_COUNTER, METRIC_HISTOGRAM };

struct metric {
    const char *name;
    enum metric_type type;
    const char *label;
    enum metrics_source source;
    const char *stat, *meaning;
};

static const struct metric metrics[] = {
#define METRIC(name, type, label, source, stat, meaning)                                           \
    {#name, METRIC_##type, label, METRICS_##source, stat, meaning},
#include "common/metrics.def"
};

static void print_values(const struct metric *metric, const struct metrics_teller *teller,
                         struct buf *out);
static bool matches(const char *pattern, struct span name, struct span *ret_label);
static void print_labels(const struct metric *metric, struct span label, const char *le,
                         struct buf *out);
static void print_number(uint64_t number, bool us, struct buf *out);
static void print_histogram(const struct metric *metric, struct span label, struct span value,
                            struct buf *out);

void metrics_print(const struct metrics_teller *tellers, unsigned count, struct buf *out)
{
    static const char *const types[] = {"gauge", "counter", "histogram"};
    struct metrics_teller groups = {.source = METRICS_GROUPS};
    group_figures_add_up(tellers, count, &groups.text);
    for (unsigned i = 0; i < sizeof metrics / sizeof *metrics; i++) {
        const struct metric *metric = &metrics[i];
        buf_printf(out, "# HELP sierradb_%s %s\n# TYPE sierradb_%s %s\n", metric->name,
                   metric->meaning, metric->name, types[metric->type]);
        for (unsigned k = 0; k < count; k++) {
            if (tellers[k].source == metric->source)
                print_values(metric, &tellers[k], out);
        }
        if (metric->source == METRICS_GROUPS)
            print_values(metric, &groups, out);
    }
    buf_release(&groups.text);
}

static void print_values(const struct metric *metric, const struct metrics_teller *teller,
                         struct buf *out)
{
    struct span text = buf_span(&teller->text), name, value, label;
    while (stats_next(&text, &name, &value)) {
        if (!matches(metric->stat, name, &label))
            continue;
        if (label.len == 0)
            label = span_str(teller->label);
        if (metric->type == METRIC_HISTOGRAM) {
            print_histogram(metric, label, value, out);
            continue;
        }
        buf_printf(out, "sierradb_%s", metric->name);
        print_labels(metric, label, NULL, out);
        bool ms = matches("*_ms", span_str(metric->stat), &label);
        print_number(stats_take_number(&value) * (ms ? 1000 : 1),
                     ms || matches("*_us", span_str(metric->stat), &label), out);
    }
}

/* *ret_label: what stands in the place of the pattern's `*`; empty where it has none. */
static bool matches(const char *pattern, struct span name, struct span *ret_label)
{
    const char *star = strchr(pattern, '*');
    *ret_label = span_of("", 0);
    if (star == NULL)
        return span_equal(name, span_str(pattern));
    size_t before = (size_t)(star - pattern), behind = strlen(star + 1);
    if (name.len <= before + behind || memcmp(name.ptr, pattern, before) != 0 ||
        memcmp(name.ptr + name.len - behind, star + 1, behind) != 0)
        return false;
    *ret_label = span_of(name.ptr + before, name.len - before - behind);
    return true;
}

/* The label of a group has a comma between key and name, because a stat's name has no spaces. */
static void print_label_value(struct span label, struct buf *out)
{
    for (size_t i = 0; i < label.len; i++) {
        if (label.ptr[i] == '"' || label.ptr[i] == '\\')
            buf_printf(out, "\\");
        buf_printf(out, "%c", label.ptr[i] == ',' ? ' ' : label.ptr[i]);
    }
}

static void print_labels(const struct metric *metric, struct span label, const char *le,
                         struct buf *out)
{
    const char *second = strchr(metric->label, ',');
    const uint8_t *comma = second != NULL ? memchr(label.ptr, ',', label.len) : NULL;
    if (comma != NULL) {
        const int len = (int)(comma - label.ptr);
        buf_printf(out, "{%.*s=\"%.*s\",%s=\"%.*s\"}", (int)(second - metric->label), metric->label,
                   len, (const char *)label.ptr, second + 1, (int)label.len - len - 1,
                   (const char *)comma + 1);
    } else if (metric->label[0] != '\0') {
        buf_printf(out, "{%s=\"", metric->label);
        print_label_value(label, out);
        buf_printf(out, le == NULL ? "\"}" : "\",");
    } else if (le != NULL) {
        buf_printf(out, "{");
    }
    if (le != NULL)
        buf_printf(out, "le=\"%s\"}", le);
}

/* us: it is a number of µs, and is printed in seconds. */
static void print_number(uint64_t number, bool us, struct buf *out)
{
    if (us)
        buf_printf(out, " %lu.%06lu\n", number / 1000000, number % 1000000);
    else
        buf_printf(out, " %lu\n", number);
}

/* value: as histogram_print wrote it. */
static void print_histogram(const struct metric *metric, struct span label, struct span value,
                            struct buf *out)
{
    uint64_t total = 0;
    for (unsigned i = 0; i <= HISTOGRAM_BOUNDS; i++) {
        char le[24] = "+Inf";
        total += stats_take_number(&value);
        if (i < HISTOGRAM_BOUNDS)
            snprintf(le, sizeof le, "%g", (double)histogram_bounds_ns[i] / 1e9);
        buf_printf(out, "sierradb_%s_bucket", metric->name);
        print_labels(metric, label, le, out);
        buf_printf(out, " %lu\n", total);
    }
    buf_printf(out, "sierradb_%s_sum", metric->name);
    print_labels(metric, label, NULL, out);
    print_number(stats_take_number(&value), true, out);
    buf_printf(out, "sierradb_%s_count", metric->name);
    print_labels(metric, label, NULL, out);
    print_number(total, false, out);
}

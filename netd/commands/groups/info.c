/* Reports on consumer groups: XINFO GROUPS and CONSUMERS, INFO groups, and XPENDING's summary.
 *
 * Each bucket describes its own part of a group. The parts are sorted by key and name, and added
 * up: counts are summed, and a consumer appears once, with its shortest idle time. Parked events
 * have a pseudo-consumer, which isn't counted as one. If a bucket fails, INFO says how many are
 * missing, whereas the other commands fail. */
#include <stdlib.h>

#include "netd/commands/args/group_config.h"
#include "netd/commands/groups/work.h"
#include "netd/resp/entry.h"

/* Goes through the answers of all buckets, group by group. */
struct summing {
    struct buf parts; /* struct rec_group_info, by key and name */
    size_t at;
    /* The group at hand: */
    struct rec_group_info sum;
    struct group_place first, last; /* the ends of its pending events */
    struct buf consumers;           /* struct rec_group_consumer, by name */
};

static group_starter start_groups, start_consumers;
static group_step on_groups, on_consumers, on_summary, on_section;
static bool has_key(struct group_work *work, uint64_t *ret_outcome);
static void print_config(struct buf *out, const struct rec_group_info *sum);
static void join_word(void *ctx, struct span word);
static void print_schedules(const struct group_work *work, struct buf *out);
static struct summing summing_begin(const struct group_work *work);
static bool summing_next(struct summing *summing);
static void add_part(struct summing *summing, const struct rec_group_info *part);
static void merge_consumers(struct buf *list);
static void summing_end(struct summing *summing);
static uint64_t count_consumers(const struct summing *summing, uint64_t least_pending);

static bool is_parked(const struct rec_group_consumer *consumer)
{
    return span_equal(consumer->name, span_str(GROUP_PARKED));
}

/* --- XINFO --- */

enum handled group_info_groups(struct request *request, struct args *args)
{
    return group_start(request, args, start_groups);
}

enum handled group_info_consumers(struct request *request, struct args *args)
{
    return group_start(request, args, start_consumers);
}

static enum handled start_groups(struct group_work *work, struct args *args)
{
    struct key key;
    if (!args_group_key(args, work->request->services->config->partition.count, &key))
        return HANDLED_FAILED;
    group_set_key(work, &key);
    work->req.op = GROUP_INFO;
    work->req.flags = GROUP_ALL;
    group_ask(work, on_groups);
    return HANDLED_LATER;
}

static void on_groups(struct group_work *work)
{
    uint64_t outcome, count = 0;
    if (!has_key(work, &outcome)) {
        group_end(work);
        return;
    }
    struct summing summing = summing_begin(work);
    struct buf *rows = &work->entries;
    for (; summing_next(&summing); count++) {
        const struct rec_group_info *sum = &summing.sum;
        resp_map(rows, work->request->proto, 6);
        resp_bulk_str(rows, "name");
        resp_bulk(rows, sum->group);
        resp_named_number(rows, "consumers", count_consumers(&summing, 0));
        resp_named_number(rows, "pending", sum->pending);
        resp_bulk_str(rows, "last-delivered-id");
        if (sum->next == 0 || work->key.kind == KEY_OF_GROUPS)
            resp_bulk_str(rows, "0-0");
        else
            reply_entry_id(rows, sum->next - 1);
        resp_named_number(rows, "entries-read", sum->next);
        resp_named_number(rows, "lag", sum->lag);
    }
    summing_end(&summing);
    struct buf *out = request_out(work->request);
    resp_array(out, count);
    buf_append_span(out, buf_span(rows));
    group_end(work);
}

static enum handled start_consumers(struct group_work *work, struct args *args)
{
    if (!group_take_names(work, args))
        return HANDLED_FAILED;
    work->req.op = GROUP_INFO;
    group_ask(work, on_consumers);
    return HANDLED_LATER;
}

static void on_consumers(struct group_work *work)
{
    uint64_t outcome;
    if (!has_key(work, &outcome) || !group_succeeded(work)) {
        group_end(work);
        return;
    }
    struct summing summing = summing_begin(work);
    struct buf *out = request_out(work->request);
    (void)summing_next(&summing);
    size_t count = BUF_COUNT(struct rec_group_consumer, &summing.consumers);
    resp_array(out, count);
    for (size_t i = 0; i < count; i++) {
        const struct rec_group_consumer *consumer =
            BUF_ITEMS(struct rec_group_consumer, &summing.consumers) + i;
        resp_map(out, work->request->proto, 4);
        resp_bulk_str(out, "name");
        resp_bulk(out, consumer->name);
        resp_named_number(out, "pending", consumer->pending);
        resp_named_number(out, "idle", consumer->idle_ms);
        resp_bulk_str(out, "inactive");
        resp_number(out, (int64_t)consumer->inactive - 1);
    }
    summing_end(&summing);
    group_end(work);
}

/* Returns false, and writes the error, if a bucket has failed or the key doesn't exist. */
static bool has_key(struct group_work *work, uint64_t *ret_outcome)
{
    if (!group_outcome(work, ret_outcome))
        return false;
    if (*ret_outcome == GROUP_NO_KEY)
        request_error(work->request, "ERR", span_str("no such key"));
    return *ret_outcome != GROUP_NO_KEY;
}

/* --- XPENDING --- */

void group_summarise(struct group_work *work)
{
    work->req.op = GROUP_INFO;
    group_ask(work, on_summary);
}

static void on_summary(struct group_work *work)
{
    if (!group_succeeded(work)) {
        group_end(work);
        return;
    }
    struct summing summing = summing_begin(work);
    struct buf *out = request_out(work->request);
    int proto = work->request->proto;
    (void)summing_next(&summing);
    resp_array(out, 4);
    resp_number(out, (int64_t)summing.sum.pending);
    for (unsigned i = 0; i < 2; i++) {
        if (summing.sum.pending == 0)
            resp_null(out, proto);
        else
            group_write_id(out, &work->key, i == 0 ? summing.first : summing.last);
    }
    uint64_t holders = count_consumers(&summing, 1);
    if (summing.sum.pending == 0)
        resp_null_array(out, proto);
    else
        resp_array(out, holders);
    for (size_t i = 0; i < BUF_COUNT(struct rec_group_consumer, &summing.consumers); i++) {
        const struct rec_group_consumer *consumer =
            BUF_ITEMS(struct rec_group_consumer, &summing.consumers) + i;
        uint8_t digits[REPLY_NUMBER_LEN_MAX];
        if (consumer->pending == 0 || is_parked(consumer))
            continue;
        resp_array(out, 2);
        resp_bulk(out, consumer->name);
        resp_bulk(out, span_of(digits, reply_number(digits, consumer->pending)));
    }
    summing_end(&summing);
    group_end(work);
}

/* --- INFO --- */

static enum handled start_section(struct group_work *work, struct args *)
{
    work->key.kind = KEY_OF_GROUPS;
    work->req.op = GROUP_INFO;
    work->req.flags = GROUP_ALL;
    group_ask(work, on_section);
    return HANDLED_LATER;
}

void group_info_section(struct request *request, void (*then)(struct request *request))
{
    (void)group_start(request, &(struct args){0}, start_section);
    request->group->then = then;
}

static void on_section(struct group_work *work)
{
    struct request *request = work->request;
    struct summing summing = summing_begin(work);
    struct buf *out = &request->bytes, name = {0};
    uint32_t silent = 0;
    for (uint64_t i = 0; summing_next(&summing);) {
        const struct rec_group_info *sum = &summing.sum;
        struct key key = key_parse(sum->key, request->services->config->partition.count);
        name.len = 0;
        key_print_name(&key, &name);
        if (!rights_show(request, buf_span(&name), 0))
            continue;
        buf_printf(out, "group%lu:key=", i++);
        group_print_word(out, sum->key);
        buf_printf(out, ",name=");
        group_print_word(out, sum->group);
        buf_printf(out, ",consumers=%lu,lag=%lu,pending=%lu,parked=%lu,oldest_ms=%lu%s",
                   count_consumers(&summing, 0), sum->lag, sum->pending, sum->parked,
                   sum->oldest_ms, sum->full ? ",full=1" : "");
        print_config(out, sum);
    }
    print_schedules(work, out);
    for (uint32_t i = 0; i < request->lookup_count; i++)
        silent += request->lookups[i].answer.tag != TAG_group_reply;
    if (silent > 0)
        buf_printf(out, "buckets_not_counted:%u\r\n", silent);
    buf_release(&name);
    summing_end(&summing);
    void (*then)(struct request *) = work->then;
    group_free(work);
    then(request);
}

/* Ends a group's line with what isn't 0 or the default. */
static void print_config(struct buf *out, const struct rec_group_info *sum)
{
    struct rec_group_config config;
    struct buf words = {0};
    (void)group_config_read(sum->config, &config);
    if (sum->delayed > 0)
        buf_printf(out, ",delayed=%lu", sum->delayed);
    if (config.lease_ms > 0)
        buf_printf(out, ",lease=%lu", config.lease_ms);
    if (config.deliveries_max > 0)
        buf_printf(out, ",max_deliveries=%lu", config.deliveries_max);
    if (config.backoff_max_ms > 0)
        buf_printf(out, ",backoff_first=%lu,backoff_max=%lu", config.backoff_first_ms,
                   config.backoff_max_ms);
    if (config.by_stream)
        buf_printf(out, ",order=stream");
    filter_each_word(config.filter, join_word, &words);
    if (words.len > 0) {
        buf_printf(out, ",filter=");
        group_print_word(out, buf_span(&words));
    }
    buf_printf(out, "\r\n");
    buf_release(&words);
}

static void join_word(void *ctx, struct span word)
{
    struct buf *words = ctx;
    if (words->len > 0)
        buf_append(words, " ", 1);
    buf_append_span(words, word);
}

static void print_schedules(const struct group_work *work, struct buf *out)
{
    uint64_t waiting = 0, next_due_ms = UINT64_MAX;
    for (uint32_t i = 0; i < work->request->lookup_count; i++) {
        const struct msg_group_reply *reply = group_answer(work, i);
        if (work->request->lookups[i].answer.tag != TAG_group_reply || reply->schedules == 0)
            continue;
        waiting += reply->schedules;
        next_due_ms = min_u64(next_due_ms, reply->next_due_ms);
    }
    if (waiting > 0)
        buf_printf(out, "schedules:waiting=%lu,next_due_ms=%lu\r\n", waiting, next_due_ms);
}

/* --- sums --- */

static int compare_groups(const void *a, const void *b)
{
    const struct rec_group_info *x = a, *y = b;
    int order = span_compare(x->key, y->key);
    return order != 0 ? order : span_compare(x->group, y->group);
}

static int compare_consumers(const void *a, const void *b)
{
    const struct rec_group_consumer *x = a, *y = b;
    return span_compare(x->name, y->name);
}

static struct summing summing_begin(const struct group_work *work)
{
    struct summing summing = {0};
    struct rec_group_info part;
    for (uint32_t i = 0; i < work->request->lookup_count; i++) {
        if (work->request->lookups[i].answer.tag != TAG_group_reply)
            continue;
        for (struct span list = group_answer(work, i)->found;
             rec_next_group_info(&list, &part) == ERR_OK;)
            BUF_PUSH(struct rec_group_info, &summing.parts, part);
    }
    if (summing.parts.len > 0)
        qsort(summing.parts.ptr, summing.parts.len / sizeof part, sizeof part, compare_groups);
    return summing;
}

/* Adds up the next group. Returns false if there is none. */
static bool summing_next(struct summing *summing)
{
    const struct rec_group_info *parts = BUF_ITEMS(struct rec_group_info, &summing->parts);
    size_t count = BUF_COUNT(struct rec_group_info, &summing->parts);
    if (summing->at == count)
        return false;
    summing->sum =
        (struct rec_group_info){.key = parts[summing->at].key, .group = parts[summing->at].group};
    summing->consumers.len = 0;
    while (summing->at < count && compare_groups(&parts[summing->at], &summing->sum) == 0)
        add_part(summing, &parts[summing->at++]);
    merge_consumers(&summing->consumers);
    return true;
}

static void add_part(struct summing *summing, const struct rec_group_info *part)
{
    struct rec_group_info *sum = &summing->sum;
    struct span ends = part->ends, consumers = part->consumers;
    struct group_place first, last;
    struct rec_group_consumer consumer;
    if (place_next(&ends, &first) && place_next(&ends, &last)) {
        if (sum->pending == 0 || place_compare(&first, &summing->first) < 0)
            summing->first = first;
        if (sum->pending == 0 || place_compare(&last, &summing->last) > 0)
            summing->last = last;
    }
    sum->next += part->next;
    sum->lag += part->lag;
    sum->pending += part->pending;
    sum->parked += part->parked;
    sum->delayed += part->delayed;
    sum->config = part->config;
    sum->full |= part->full;
    sum->oldest_ms = max_u64(sum->oldest_ms, part->oldest_ms);
    while (rec_next_group_consumer(&consumers, &consumer) == ERR_OK)
        BUF_PUSH(struct rec_group_consumer, &summing->consumers, consumer);
}

static void merge_consumers(struct buf *list)
{
    struct rec_group_consumer *consumers = BUF_ITEMS(struct rec_group_consumer, list);
    size_t count = BUF_COUNT(struct rec_group_consumer, list), last = 0;
    if (count == 0)
        return;
    qsort(consumers, count, sizeof *consumers, compare_consumers);
    for (size_t i = 1; i < count; i++) {
        if (compare_consumers(&consumers[last], &consumers[i]) != 0) {
            consumers[++last] = consumers[i];
            continue;
        }
        consumers[last].pending += consumers[i].pending;
        consumers[last].idle_ms = min_u64(consumers[last].idle_ms, consumers[i].idle_ms);
        /* 0, for never, wraps around and loses against any time. */
        consumers[last].inactive =
            min_u64(consumers[last].inactive - 1, consumers[i].inactive - 1) + 1;
    }
    list->len = (last + 1) * sizeof *consumers;
}

static void summing_end(struct summing *summing)
{
    buf_release(&summing->parts);
    buf_release(&summing->consumers);
}

static uint64_t count_consumers(const struct summing *summing, uint64_t least_pending)
{
    const struct rec_group_consumer *consumers =
        BUF_ITEMS(struct rec_group_consumer, &summing->consumers);
    uint64_t count = 0;
    for (size_t i = 0; i < BUF_COUNT(struct rec_group_consumer, &summing->consumers); i++)
        count += consumers[i].pending >= least_pending && !is_parked(&consumers[i]);
    return count;
}

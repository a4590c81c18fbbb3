/* ESCHEDULES [COUNT n] lists the scheduled events that are due first. It asks each bucket's leader
 * for its earliest n, merges them by due time, and replies with at most n triples of due time,
 * partition and sequence. A leader knows a schedule only by its place in the log, so the client
 * reads the event itself. The request goes out as an operation on the key `$all`, by the machinery
 * of consumer groups (work.c). */
#include <stdlib.h>

#include "netd/commands/groups/work.h"

#define COUNT_DEFAULT 100U

static enum handled start(struct group_work *work, struct args *args);
static void on_listed(struct group_work *work);
static void write_earliest(struct group_work *work);
static int by_due_time(const void *a, const void *b);

enum handled cmd_eschedules(struct request *request, struct args *args)
{
    return group_start(request, args, start);
}

static enum handled start(struct group_work *work, struct args *args)
{
    const struct key all = key_parse(span_str("$all"), 1);
    work->req.op = GROUP_SCHEDULES;
    work->req.count = COUNT_DEFAULT;
    if ((args_take_word(args, "COUNT") &&
         !args_bounded(args, "COUNT", 1, SCHEDULES_LISTED_MAX, &work->req.count)) ||
        !args_end(args))
        return HANDLED_FAILED;
    group_set_key(work, &all);
    group_ask(work, on_listed);
    return HANDLED_LATER;
}

static void on_listed(struct group_work *work)
{
    if (group_succeeded(work))
        write_earliest(work);
    group_end(work);
}

static void write_earliest(struct group_work *work)
{
    struct buf *out = request_out(work->request);
    struct rec_waiting_schedule schedule;
    for (uint32_t i = 0; i < work->request->lookup_count; i++) {
        struct span found = group_answer(work, i)->found;
        while (rec_next_waiting_schedule(&found, &schedule) == ERR_OK)
            BUF_PUSH(struct rec_waiting_schedule, &work->entries, schedule);
    }
    struct rec_waiting_schedule *all = BUF_ITEMS(struct rec_waiting_schedule, &work->entries);
    const size_t count = BUF_COUNT(struct rec_waiting_schedule, &work->entries);
    if (count > 1)
        qsort(all, count, sizeof *all, by_due_time);
    resp_array(out, min_u64(count, work->req.count));
    for (size_t i = 0; i < min_u64(count, work->req.count); i++) {
        resp_array(out, 3);
        resp_number(out, (int64_t)all[i].due_ms);
        resp_number(out, (int64_t)all[i].partition);
        resp_number(out, (int64_t)all[i].sequence);
    }
}

static int by_due_time(const void *a, const void *b)
{
    const struct rec_waiting_schedule *x = a, *y = b;
    return (x->due_ms > y->due_ms) - (x->due_ms < y->due_ms);
}

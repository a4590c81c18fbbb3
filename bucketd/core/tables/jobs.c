/* Plans the background jobs on a bucket's lookup tables, runs them, and applies their results. For
 * a merge or a check, a plan_ function chooses the work on the bucket's thread, a _piece function
 * does it on another thread, and an on_ function applies the result back on the bucket's thread.
 *
 * Invariants:
 * 1. A job reads the list of tables and the top of the stack of merges. Both change only while no
 *    job runs, so they need no lock. A lookup that finds corruption just marks its table as
 *    dropped.
 * 2. A merge's output replaces its inputs only once it is complete, and only if none of its
 *    segments was dropped meanwhile. So no table keeps the hash of an erased tag.
 * 3. The merges on the stack cover ascending, disjoint ranges, and each one's inputs are
 *    adjacent. */
#include "bucketd/core/tables/jobs.h"

#include "common/assert.h"

/* A new table holds the entries of its segments in memory, up to about 1/32 of the index cache. */
#define MEMORY_PART      32U
#define MEMORY_BYTES_MIN (256U << 10)
#define MEMORY_BYTES_MAX (4U << 20)
/* A merge begins only if it leaves this many reserves free, the disk space below which all tables
 * are dropped. Otherwise tables would be built and removed in turn. */
#define ROOM_RESERVES 4U

static bool has_files(const struct scheduler *scheduler);
static uint64_t drop_all(struct scheduler *scheduler);
static void give_way(struct scheduler *scheduler, bool may_merge);
static void forget_dropped(struct table_jobs *jobs);
static enum err sweep(struct scheduler *scheduler, struct disk *disk);
static enum err plan_merge(struct scheduler *scheduler);
static enum err choose_merge(struct table_jobs *jobs);
static bool has_room(const struct table_jobs *jobs, const struct table_plan *plan);
static void push_merge(struct table_jobs *jobs, const struct table_plan *plan);
static enum err merge_piece(struct scheduler *scheduler, struct disk *disk);
static uint64_t on_merged(struct scheduler *scheduler, enum err err);
static void take_output(struct table_jobs *jobs, struct table_merge *merge);
static void on_unreadable(struct table_jobs *jobs, const struct table_input *input, enum err err);
static void remove_merge(struct table_jobs *jobs, uint32_t i);
static enum err plan_check(struct scheduler *scheduler);
static enum err check_piece(struct scheduler *scheduler, struct disk *disk);
static uint64_t on_checked(struct scheduler *scheduler, enum err err);

static const struct scheduler_ops table_ops = {
    .sweep = {NULL, sweep, NULL, JOB_BUILD, "tables.not_removed"},
    .merge = {plan_merge, merge_piece, on_merged, JOB_MERGE, "table.not_merged"},
    .check = {plan_check, check_piece, on_checked, JOB_MERGE, NULL},
    .has_files = has_files,
    .drop_all = drop_all,
    .give_way = give_way,
    .removal = "tables.removed",
    .removal_effect = "lookups are slower",
};

_Static_assert(offsetof(struct table_jobs, scheduler) == 0, "a scheduler is its owner");

static struct table_jobs *jobs_of(struct scheduler *scheduler)
{
    return (struct table_jobs *)scheduler;
}

static struct table_merge *top_of(const struct table_jobs *jobs)
{
    ASSERT(jobs->depth > 0 && jobs->depth <= TABLE_STACK_MAX);
    return jobs->stack[jobs->depth - 1];
}

static struct table_range range_of_id(const struct table_id *id)
{
    return (struct table_range){id->from, id->to};
}

/* Returns the listed table that a merge or a check reads. */
static struct lookup_table *table_of(const struct table_jobs *jobs, const struct table_file *file)
{
    const struct tables *tables = jobs->tables;
    uint32_t i = 0;
    while (i < tables->count && &tables->list[i]->file != file)
        i++;
    ASSERT(i < tables->count);
    return tables->list[i];
}

/* While the log has no corrupt stretch, a segment's number is also its index in the catalog. */
static bool is_indexed(const void *ctx, uint32_t segment)
{
    const struct segments *segments = ctx;
    const struct index *index = segments->list[segment].index;
    return index == NULL || index_in_files(index);
}

void table_jobs_init(struct table_jobs *jobs, struct tables *tables, uint64_t piece_bytes,
                     const struct scheduler_config *scheduling)
{
    *jobs = (struct table_jobs){.tables = tables, .piece_bytes = piece_bytes};
    scheduler_init(&jobs->scheduler, scheduling, &table_ops);
}

void table_jobs_open(struct table_jobs *jobs)
{
    jobs->scheduler.has_leftovers = tables_open(jobs->tables);
}

void table_jobs_release(struct table_jobs *jobs)
{
    while (jobs->depth > 0)
        remove_merge(jobs, jobs->depth - 1);
    table_reader_release(&jobs->check);
}

void table_jobs_check_invariants(const struct table_jobs *jobs)
{
    tables_check_invariants(jobs->tables);
    for (uint32_t i = 0; i < jobs->depth; i++) {
        const struct table_merge *merge = jobs->stack[i];
        ASSERT(i == 0 || jobs->stack[i - 1]->id.to <= merge->id.from);
        uint32_t end = merge->id.from;
        for (uint32_t k = 0; k < merge->input_count; k++) {
            const struct table_input *input = &merge->inputs[k];
            ASSERT(input->range.from == end);
            ASSERT(input->reader.file == NULL ||
                   table_range_of(table_of(jobs, input->reader.file)).from == end);
            end = input->range.to;
        }
        ASSERT(end == merge->id.to);
    }
}

uint64_t table_jobs_turn(struct table_jobs *jobs, uint64_t now_ns, bool may_merge)
{
    const struct scheduler_config *config = &jobs->scheduler.config;
    merge_pace_set_backlog(config->pace, config->class,
                           (struct merge_backlog){.uncovered = tables_uncovered(jobs->tables)});
    return scheduler_turn(&jobs->scheduler, now_ns, may_merge);
}

/* An input without a `file` reads the segment's own index. */
bool table_jobs_drop_erased(struct table_jobs *jobs, uint32_t segment, uint32_t terms)
{
    struct tables *tables = jobs->tables;
    const struct table_range range = {segment, segment + 1};
    bool drops = false;
    for (uint32_t i = 0; i < tables->count; i++) {
        const struct table_file *file = &tables->list[i]->file;
        drops |= table_ranges_overlap(range_of_id(&file->header.id), range) &&
                 file->segments[segment - file->header.id.from].terms != terms;
    }
    for (uint32_t i = 0; i < jobs->depth; i++) {
        const struct table_merge *merge = jobs->stack[i];
        drops |= merge->inputs[0].reader.file == NULL &&
                 table_ranges_overlap(range_of_id(&merge->id), range);
    }
    if (drops)
        tables_drop(tables, range.from, range.to);
    return drops;
}

/* --- removals --- */

static bool has_files(const struct scheduler *scheduler)
{
    const struct table_jobs *jobs = (const struct table_jobs *)scheduler;
    return jobs->tables->count > 0 || jobs->depth > 0;
}

static uint64_t drop_all(struct scheduler *scheduler)
{
    struct tables *tables = jobs_of(scheduler)->tables;
    const uint64_t bytes = tables->dropped.to != UINT32_MAX ? tables->bytes : 0;
    tables_drop(tables, 0, UINT32_MAX);
    return bytes;
}

static void give_way(struct scheduler *scheduler, bool)
{
    if (scheduler->work == NULL)
        forget_dropped(jobs_of(scheduler));
}

/* Ends the merges and the check that have any of the dropped segments, and frees the tables. */
static void forget_dropped(struct table_jobs *jobs)
{
    struct tables *tables = jobs->tables;
    if (tables->dropped.to == 0)
        return;
    for (uint32_t i = jobs->depth; i-- > 0;) {
        if (table_ranges_overlap(range_of_id(&jobs->stack[i]->id), tables->dropped))
            remove_merge(jobs, i);
    }
    if (jobs->check.file != NULL && table_of(jobs, jobs->check.file)->is_dropped)
        table_reader_release(&jobs->check);
    tables_forget_dropped(tables);
    jobs->scheduler.has_leftovers = true;
    jobs->planned_at = 0;
}

static enum err sweep(struct scheduler *scheduler, struct disk *disk)
{
    const struct table_jobs *jobs = jobs_of(scheduler);
    const char *kept[TABLE_STACK_MAX + 1] = {0};
    for (uint32_t i = 0; i < jobs->depth; i++)
        kept[i] = jobs->stack[i]->new_path;
    return tables_sweep(jobs->tables, disk, kept);
}

/* --- merges --- */

/* A merge that doesn't fit on the disk is planned again later, unless another one is under way. */
static enum err plan_merge(struct scheduler *scheduler)
{
    struct table_jobs *jobs = jobs_of(scheduler);
    /* A new plan is due when another segment was sealed, or `planned_at` was reset to 0. */
    const uint64_t sealed = jobs->tables->segments->sealed + 1;
    if (jobs->planned_at != sealed && choose_merge(jobs) == ERR_FULL && jobs->depth == 0)
        return ERR_FULL;
    jobs->planned_at = sealed;
    if (jobs->depth == 0)
        return ERR_NOTFOUND;
    const struct table_merge *merge = top_of(jobs);
    if (merge->inputs[0].reader.file == NULL) {
        scheduler->job.segment = merge->id.from;
        scheduler->job.indexes = merge->input_count;
    }
    return ERR_OK;
}

/* Pushes the next merge. One that doesn't fit on the disk gives way to narrower ones. Returns
 * ERR_FULL if none of them fits, and ERR_NOTFOUND if there is nothing to merge. */
static enum err choose_merge(struct table_jobs *jobs)
{
    const struct tables *tables = jobs->tables;
    const struct segments *segments = tables->segments;
    struct table_range *ranges = calloc(tables->count + 1, sizeof *ranges);
    ASSERT(ranges != NULL);
    for (uint32_t i = 0; i < tables->count; i++)
        ranges[i] = table_range_of(tables->list[i]);
    struct table_planning planning = {.tables = ranges,
                                      .count = tables->count,
                                      .within = {0, segments->count - 1},
                                      .width_max = TABLE_SEGMENTS_MAX,
                                      .is_indexed = is_indexed,
                                      .ctx = segments};
    if (jobs->depth > 0) {
        const struct table_id *top = &top_of(jobs)->id;
        planning.within.from = top->to;
        planning.width_max = table_width(top) / TABLE_STACK_RATIO;
    }
    struct table_plan plan = {0};
    enum err err = ERR_NOTFOUND;
    while (err != ERR_OK && table_plan_next(&planning, &plan)) {
        err = has_room(jobs, &plan) ? ERR_OK : ERR_FULL;
        planning.width_max = (plan.range.to - plan.range.from) / 2;
    }
    free(ranges);
    if (err == ERR_OK)
        push_merge(jobs, &plan);
    return err;
}

/* A new table of a few segments is small beside the reserve, so only merged tables count. */
static bool has_room(const struct table_jobs *jobs, const struct table_plan *plan)
{
    uint64_t wanted = ROOM_RESERVES * jobs->scheduler.config.reserve_bytes;
    for (uint32_t i = plan->first; i < plan->first + plan->count; i++)
        wanted += table_file_bytes(&jobs->tables->list[i]->file.header);
    return scheduler_has_room(&jobs->scheduler, wanted);
}

static void push_merge(struct table_jobs *jobs, const struct table_plan *plan)
{
    const struct tables *tables = jobs->tables;
    const uint64_t memory_bytes = tables->segments->config.index_bytes_max / MEMORY_PART;
    struct table_merge *merge = calloc(1, sizeof *merge);
    ASSERT(merge != NULL && jobs->depth < TABLE_STACK_MAX);
    merge->id = tables_id_of(tables, plan->range);
    merge->memory_bytes = min_u64(max_u64(memory_bytes, MEMORY_BYTES_MIN), MEMORY_BYTES_MAX);
    merge->filter_bytes_max = tables_filter_bytes_max(tables);
    merge->input_count = plan->count > 0 ? plan->count : table_width(&merge->id);
    for (uint32_t i = 0; i < merge->input_count; i++) {
        struct table_input *input = &merge->inputs[i];
        const struct lookup_table *table = plan->count > 0 ? tables->list[plan->first + i] : NULL;
        const uint32_t segment = plan->range.from + i;
        input->range =
            table != NULL ? table_range_of(table) : (struct table_range){segment, segment + 1};
        input->reader.file = table != NULL ? &table->file : NULL;
    }
    jobs->stack[jobs->depth++] = merge;
}

static enum err merge_piece(struct scheduler *scheduler, struct disk *disk)
{
    const struct table_jobs *jobs = jobs_of(scheduler);
    return table_merge_piece(top_of(jobs), disk, jobs->piece_bytes);
}

static uint64_t on_merged(struct scheduler *scheduler, enum err err)
{
    struct table_jobs *jobs = jobs_of(scheduler);
    struct table_merge *merge = top_of(jobs);
    const uint64_t bytes = merge->piece_bytes;
    if (err != ERR_OK) {
        if (merge->failed != NULL)
            on_unreadable(jobs, merge->failed, err);
        remove_merge(jobs, jobs->depth - 1);
        scheduler->has_leftovers = true;
        return bytes;
    }
    const bool is_dropped = table_ranges_overlap(range_of_id(&merge->id), jobs->tables->dropped);
    forget_dropped(jobs);
    if (!is_dropped && merge->is_complete)
        take_output(jobs, merge);
    return bytes;
}

static void take_output(struct table_jobs *jobs, struct table_merge *merge)
{
    struct scheduler *scheduler = &jobs->scheduler;
    log_debug(scheduler->config.env->log, "table.merged", "file=%s", merge->output.path);
    if (jobs->check.file != NULL &&
        table_ranges_overlap(range_of_id(&jobs->check.file->header.id), range_of_id(&merge->id)))
        table_reader_release(&jobs->check);
    tables_add(jobs->tables, &merge->output);
    merge->output = (struct table_file){0};
    scheduler->has_leftovers |= merge->inputs[0].reader.file != NULL;
    retry_on_success(&scheduler->merge_retry);
    remove_merge(jobs, jobs->depth - 1);
}

/* A corrupt input is rebuilt, as when a lookup meets it. */
static void on_unreadable(struct table_jobs *jobs, const struct table_input *input, enum err err)
{
    struct segments *segments = jobs->tables->segments;
    uint32_t i = input->range.from;
    if (input->reader.file != NULL) {
        tables_on_damage(jobs->tables, table_of(jobs, input->reader.file), err);
    } else if (err == ERR_CORRUPT && !segments->holed && is_indexed(segments, i)) {
        const enum err rebuilt = segments_rebuild(segments, i, &i);
        (void)rebuilt; /* If this fails, the next try meets the error again. */
    }
}

static void remove_merge(struct table_jobs *jobs, uint32_t i)
{
    ASSERT(i < jobs->depth && jobs->depth <= TABLE_STACK_MAX);
    table_merge_release(jobs->stack[i]);
    free(jobs->stack[i]);
    for (jobs->depth--; i < jobs->depth; i++)
        jobs->stack[i] = jobs->stack[i + 1];
    jobs->planned_at = 0;
}

/* --- checks --- */

static enum err plan_check(struct scheduler *scheduler)
{
    struct table_jobs *jobs = jobs_of(scheduler);
    const struct tables *tables = jobs->tables;
    for (uint32_t i = 0; jobs->check.file == NULL && i < tables->count; i++) {
        if (table_range_of(tables->list[i]).from >= jobs->check_from)
            jobs->check.file = &tables->list[i]->file;
    }
    if (jobs->check.file != NULL)
        return ERR_OK;
    jobs->check_from = 0;
    return ERR_NOTFOUND;
}

/* Returns ERR_NOTFOUND if the table has ended, and the parts of its file that only a start reads
 * are intact. */
static enum err check_piece(struct scheduler *scheduler, struct disk *disk)
{
    struct table_jobs *jobs = jobs_of(scheduler);
    const struct table_page *page;
    struct table_file again;
    enum err err = ERR_OK;
    for (uint64_t done = 0; done < jobs->piece_bytes && err == ERR_OK; done += sizeof *page)
        err = table_reader_next(&jobs->check, disk, &page);
    if (err != ERR_NOTFOUND)
        return err;
    err = table_file_open(disk, jobs->check.file->path, UINT64_MAX, &again);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    table_file_release(&again);
    return ERR_NOTFOUND;
}

static uint64_t on_checked(struct scheduler *scheduler, enum err err)
{
    struct table_jobs *jobs = jobs_of(scheduler);
    struct lookup_table *table = table_of(jobs, jobs->check.file);
    if (err != ERR_OK && err != ERR_NOTFOUND)
        tables_on_damage(jobs->tables, table, err);
    if (err != ERR_OK) {
        jobs->check_from = table_range_of(table).to;
        table_reader_release(&jobs->check);
    }
    return min_u64(jobs->piece_bytes, table_file_bytes(&table->file.header));
}

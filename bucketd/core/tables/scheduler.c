/* When tables are merged, checked and removed (scheduler.h).
 *
 * The job reads the list of tables and the top of the stack. So both change only while no job runs,
 * and a lookup that finds corruption just marks its table as dropped. */
#include "bucketd/core/tables/scheduler.h"

#include <inttypes.h>

#include "common/assert.h"

#define NS_PER_S 1000000000ULL
/* A new table holds the entries of its segments in memory: about this part of the index cache. */
#define MEMORY_PART      32U
#define MEMORY_BYTES_MIN (256U << 10)
#define MEMORY_BYTES_MAX (4U << 20)
/* A merge begins only if it leaves so many reserves free. Otherwise tables would be built and
 * removed in turn. */
#define ROOM_RESERVES 4U
/* Other buckets and programs fill the disk, too, and tell nobody. */
#define LOOK_NS      NS_PER_S
#define PAUSE_NS_MIN (100 * NS_PER_MS)
#define PAUSE_NS_MAX (600 * NS_PER_S)

static void drop_all(struct table_scheduler *scheduler);
static void forget_dropped(struct table_scheduler *scheduler);
static uint64_t start_next(struct table_scheduler *scheduler, uint64_t now, bool may_merge);
static void plan_merge(struct table_scheduler *scheduler, uint64_t now);
static bool has_room(const struct table_scheduler *scheduler, const struct table_plan *plan);
static void push_merge(struct table_scheduler *scheduler, const struct table_plan *plan);
static void remove_merge(struct table_scheduler *scheduler, uint32_t i);
static bool find_checked(struct table_scheduler *scheduler);
static void start(struct table_scheduler *scheduler, enum table_work what, uint64_t now);
static void work(struct job *job, struct disk *disk);
static enum err check_piece(struct table_reader *reader, struct disk *disk, uint64_t bytes);
static void on_done(struct job *job);
static void on_swept(struct table_scheduler *scheduler);
static void on_merged(struct table_scheduler *scheduler);
static void on_merge_failed(struct table_scheduler *scheduler, const struct table_input *input);
static void on_checked(struct table_scheduler *scheduler);

static struct segments *segments_of(const struct table_scheduler *scheduler)
{
    return scheduler->config.tables->segments;
}

static struct env *env_of(const struct table_scheduler *scheduler)
{
    return segments_of(scheduler)->config.env;
}

static uint64_t room_of(const struct table_scheduler *scheduler)
{
    struct disk *disk = env_of(scheduler)->disk;
    return disk->ops->room(disk);
}

static bool has_files(const struct table_scheduler *scheduler)
{
    return scheduler->config.tables->count > 0 || scheduler->depth > 0;
}

static uint64_t merge_due_ns(const struct table_scheduler *scheduler)
{
    return max_u64(merge_pace_due_ns(scheduler->config.pace, scheduler->config.class),
                   scheduler->retry_ns);
}

static struct table_merge *top_of(const struct table_scheduler *scheduler)
{
    ASSERT(scheduler->depth > 0 && scheduler->depth <= TABLE_STACK_MAX);
    return scheduler->stack[scheduler->depth - 1];
}

static struct table_range range_of_id(const struct table_id *id)
{
    return (struct table_range){id->from, id->to};
}

/* The listed table that a merge or a check reads. */
static struct lookup_table *table_of(const struct table_scheduler *scheduler,
                                     const struct table_file *file)
{
    const struct tables *tables = scheduler->config.tables;
    uint32_t i = 0;
    while (i < tables->count && &tables->list[i]->file != file)
        i++;
    ASSERT(i < tables->count);
    return tables->list[i];
}

void table_scheduler_init(struct table_scheduler *scheduler,
                          const struct table_scheduler_config *config)
{
    *scheduler = (struct table_scheduler){.config = *config, .check_from = UINT32_MAX};
}

void table_scheduler_open(struct table_scheduler *scheduler)
{
    scheduler->has_leftovers = tables_open(scheduler->config.tables);
}

void table_scheduler_release(struct table_scheduler *scheduler)
{
    while (scheduler->depth > 0)
        remove_merge(scheduler, scheduler->depth - 1);
    table_reader_release(&scheduler->check);
}

void table_scheduler_check_invariants(const struct table_scheduler *scheduler)
{
    tables_check_invariants(scheduler->config.tables);
    for (uint32_t i = 0; i < scheduler->depth; i++) {
        const struct table_merge *merge = scheduler->stack[i];
        ASSERT(i == 0 || scheduler->stack[i - 1]->id.to <= merge->id.from);
        uint32_t end = merge->id.from;
        for (uint32_t k = 0; k < merge->input_count; k++) {
            const struct table_input *input = &merge->inputs[k];
            ASSERT(input->range.from == end);
            ASSERT(input->reader.file == NULL ||
                   table_range_of(table_of(scheduler, input->reader.file)).from == end);
            end = input->range.to;
        }
        ASSERT(end == merge->id.to);
    }
}

/* The caller may have looked before the last sweep had ended. */
bool table_scheduler_make_room(struct table_scheduler *scheduler)
{
    if (has_files(scheduler))
        drop_all(scheduler);
    scheduler->owes_room |=
        scheduler->has_made_room || (scheduler->has_leftovers && scheduler->sweep_ns == 0);
    scheduler->has_made_room = false;
    return scheduler->owes_room;
}

void table_scheduler_check(struct table_scheduler *scheduler)
{
    if (scheduler->check_from == UINT32_MAX)
        scheduler->check_from = 0;
}

bool table_scheduler_drop_erased(struct table_scheduler *scheduler, uint32_t segment,
                                 uint32_t terms)
{
    struct tables *tables = scheduler->config.tables;
    const struct table_range range = {segment, segment + 1};
    bool drops = false;
    for (uint32_t i = 0; i < tables->count; i++) {
        const struct table_file *file = &tables->list[i]->file;
        drops |= table_ranges_overlap(range_of_id(&file->header.id), range) &&
                 file->segments[segment - file->header.id.from].terms != terms;
    }
    for (uint32_t i = 0; i < scheduler->depth; i++) {
        const struct table_merge *merge = scheduler->stack[i];
        drops |= merge->inputs[0].reader.file == NULL &&
                 table_ranges_overlap(range_of_id(&merge->id), range);
    }
    if (drops)
        tables_drop(tables, range.from, range.to);
    return drops;
}

/* --- decisions --- */

uint64_t table_scheduler_turn(struct table_scheduler *scheduler, uint64_t now, bool may_merge)
{
    const struct table_scheduler_config *config = &scheduler->config;
    merge_pace_set_backlog(config->pace, config->class,
                           (struct merge_backlog){.uncovered = tables_uncovered(config->tables)});
    if (has_files(scheduler) && now >= scheduler->look_ns) {
        scheduler->look_ns = now + LOOK_NS;
        if (room_of(scheduler) < config->reserve_bytes)
            drop_all(scheduler);
    }
    if (scheduler->work != TABLE_WORK_NONE)
        return UINT64_MAX;
    forget_dropped(scheduler);
    may_merge &= !scheduler->owes_room && !segments_of(scheduler)->holed;
    const uint64_t next = start_next(scheduler, now, may_merge);
    if (scheduler->owes_room && scheduler->work == TABLE_WORK_NONE) {
        scheduler->owes_room = false;
        config->on_room(config->ctx);
        return now;
    }
    return has_files(scheduler) ? min_u64(next, scheduler->look_ns) : next;
}

static void drop_all(struct table_scheduler *scheduler)
{
    struct tables *tables = scheduler->config.tables;
    if (tables->dropped.to != UINT32_MAX)
        log_warn(env_of(scheduler)->log, "tables.removed",
                 "kind=%s bytes=%" PRIu64
                 " reason=\"the disk is nearly full\" effect=\"lookups are slower\"",
                 table_kind_name(tables->kind), tables->bytes);
    tables_drop(tables, 0, UINT32_MAX);
    scheduler->has_made_room = true;
}

/* Ends the merges and the check that have any of the dropped segments, and frees the tables. */
static void forget_dropped(struct table_scheduler *scheduler)
{
    struct tables *tables = scheduler->config.tables;
    if (tables->dropped.to == 0)
        return;
    for (uint32_t i = scheduler->depth; i-- > 0;) {
        if (table_ranges_overlap(range_of_id(&scheduler->stack[i]->id), tables->dropped))
            remove_merge(scheduler, i);
    }
    if (scheduler->check.file != NULL && table_of(scheduler, scheduler->check.file)->is_dropped)
        table_reader_release(&scheduler->check);
    tables_forget_dropped(tables);
    scheduler->has_leftovers = true;
    scheduler->planned_at = 0;
}

/* Returns the next wanted time. */
static uint64_t start_next(struct table_scheduler *scheduler, uint64_t now, bool may_merge)
{
    if (scheduler->has_leftovers) {
        if (now < scheduler->sweep_ns)
            return scheduler->sweep_ns;
        start(scheduler, TABLE_WORK_SWEEP, now);
        return UINT64_MAX;
    }
    if (!may_merge)
        return UINT64_MAX;
    const uint64_t sealed = segments_of(scheduler)->sealed + 1;
    if (now >= merge_due_ns(scheduler) && scheduler->planned_at != sealed)
        plan_merge(scheduler, now);
    if (scheduler->depth > 0 && now >= merge_due_ns(scheduler)) {
        start(scheduler, TABLE_WORK_MERGE, now);
    } else if (scheduler->depth > 0 || scheduler->planned_at != sealed) {
        return merge_due_ns(scheduler);
    } else if (find_checked(scheduler)) {
        if (now < scheduler->check_ns)
            return scheduler->check_ns;
        start(scheduler, TABLE_WORK_CHECK, now);
    }
    return UINT64_MAX;
}

/* Without holes, a segment's number is that of its part. */
static bool is_indexed(const void *ctx, uint32_t segment)
{
    const struct segments *segments = ctx;
    const struct index *index = segments->list[segment].index;
    return index == NULL || index_in_files(index);
}

/* Pushes the next merge, if there is one. One that doesn't fit on the disk gives way to narrower
 * ones, and is planned again later. */
static void plan_merge(struct table_scheduler *scheduler, uint64_t now)
{
    const struct tables *tables = scheduler->config.tables;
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
    if (scheduler->depth > 0) {
        const struct table_id *top = &top_of(scheduler)->id;
        planning.within.from = top->to;
        planning.width_max = table_width(top) / TABLE_STACK_RATIO;
    }
    struct table_plan plan = {0};
    bool is_found = table_plan_next(&planning, &plan), lacks_room = false;
    while (is_found && !has_room(scheduler, &plan)) {
        planning.width_max = (plan.range.to - plan.range.from) / 2;
        is_found = table_plan_next(&planning, &plan);
        lacks_room = true;
    }
    free(ranges);
    if (is_found)
        push_merge(scheduler, &plan);
    scheduler->lacks_room = !is_found && lacks_room && scheduler->depth == 0;
    if (scheduler->lacks_room)
        scheduler->retry_ns = now + LOOK_NS;
    else
        scheduler->planned_at = segments->sealed + 1;
}

/* A table of a few segments is small beside the reserve. */
static bool has_room(const struct table_scheduler *scheduler, const struct table_plan *plan)
{
    const struct tables *tables = scheduler->config.tables;
    uint64_t wanted = ROOM_RESERVES * scheduler->config.reserve_bytes;
    for (uint32_t i = plan->first; i < plan->first + plan->count; i++)
        wanted += table_file_bytes(&tables->list[i]->file.header);
    return room_of(scheduler) >= wanted;
}

static void push_merge(struct table_scheduler *scheduler, const struct table_plan *plan)
{
    const struct tables *tables = scheduler->config.tables;
    const uint64_t memory_bytes = tables->segments->config.index_bytes_max / MEMORY_PART;
    struct table_merge *merge = calloc(1, sizeof *merge);
    ASSERT(merge != NULL && scheduler->depth < TABLE_STACK_MAX);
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
    scheduler->stack[scheduler->depth++] = merge;
}

static void remove_merge(struct table_scheduler *scheduler, uint32_t i)
{
    ASSERT(i < scheduler->depth && scheduler->depth <= TABLE_STACK_MAX);
    table_merge_release(scheduler->stack[i]);
    free(scheduler->stack[i]);
    for (scheduler->depth--; i < scheduler->depth; i++)
        scheduler->stack[i] = scheduler->stack[i + 1];
    scheduler->planned_at = 0;
}

/* True: scheduler->check has a table. */
static bool find_checked(struct table_scheduler *scheduler)
{
    const struct tables *tables = scheduler->config.tables;
    if (scheduler->check.file != NULL)
        return true;
    for (uint32_t i = 0; scheduler->check_from != UINT32_MAX && i < tables->count; i++) {
        if (table_range_of(tables->list[i]).from >= scheduler->check_from) {
            scheduler->check.file = &tables->list[i]->file;
            return true;
        }
    }
    scheduler->check_from = UINT32_MAX;
    return false;
}

/* --- jobs --- */

_Static_assert(offsetof(struct table_scheduler, job) == 0, "a job is its scheduler");

static void start(struct table_scheduler *scheduler, enum table_work what, uint64_t now)
{
    scheduler->work = what;
    scheduler->began_ns = now;
    scheduler->job = (struct job){
        .work = work, .done = on_done, .kind = what == TABLE_WORK_SWEEP ? JOB_BUILD : JOB_MERGE};
    const struct table_merge *merge = what == TABLE_WORK_MERGE ? top_of(scheduler) : NULL;
    if (merge != NULL && merge->inputs[0].reader.file == NULL) {
        scheduler->job.segment = merge->id.from;
        scheduler->job.indexes = merge->input_count;
    }
    env_start_job(env_of(scheduler), &scheduler->job);
}

static void work(struct job *job, struct disk *disk)
{
    struct table_scheduler *scheduler = (struct table_scheduler *)job;
    const struct table_scheduler_config *config = &scheduler->config;
    if (scheduler->work == TABLE_WORK_SWEEP) {
        const char *kept[TABLE_STACK_MAX + 1] = {0};
        for (uint32_t i = 0; i < scheduler->depth; i++)
            kept[i] = scheduler->stack[i]->new_path;
        scheduler->err = tables_sweep(config->tables, disk, kept);
    } else if (scheduler->work == TABLE_WORK_MERGE) {
        scheduler->err = table_merge_piece(top_of(scheduler), disk, config->piece_bytes);
    } else {
        scheduler->err = check_piece(&scheduler->check, disk, config->piece_bytes);
    }
}

/* ERR_NOTFOUND: the table has ended, and the parts of its file that only a start reads are intact.
 */
static enum err check_piece(struct table_reader *reader, struct disk *disk, uint64_t bytes)
{
    const struct table_page *page;
    struct table_file again;
    enum err err = ERR_OK;
    for (uint64_t done = 0; done < bytes && err == ERR_OK; done += sizeof *page)
        err = table_reader_next(reader, disk, &page);
    if (err != ERR_NOTFOUND)
        return err;
    err = table_file_open(disk, reader->file->path, UINT64_MAX, &again);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    table_file_release(&again);
    return ERR_NOTFOUND;
}

/* --- their ends --- */

static void on_done(struct job *job)
{
    struct table_scheduler *scheduler = (struct table_scheduler *)job;
    const enum table_work done = scheduler->work;
    scheduler->work = TABLE_WORK_NONE;
    if (done == TABLE_WORK_SWEEP)
        on_swept(scheduler);
    else if (done == TABLE_WORK_MERGE)
        on_merged(scheduler);
    else
        on_checked(scheduler);
}

/* An error may pass at once, or stay: so each pause is twice as long. Returns its end. */
static uint64_t pause_after_failure(struct table_scheduler *scheduler, const char *event)
{
    struct env *env = env_of(scheduler);
    log_warn(env->log, event, "kind=%s error=%s effect=\"tried again\"",
             table_kind_name(scheduler->config.tables->kind), err_name(scheduler->err));
    scheduler->pause_ns = min_u64(2 * scheduler->pause_ns + PAUSE_NS_MIN, PAUSE_NS_MAX);
    return env->ops->now_ns(env) + scheduler->pause_ns;
}

static void on_swept(struct table_scheduler *scheduler)
{
    scheduler->has_leftovers = scheduler->err != ERR_OK;
    scheduler->sweep_ns =
        scheduler->err != ERR_OK ? pause_after_failure(scheduler, "tables.not_removed") : 0;
}

static void on_merged(struct table_scheduler *scheduler)
{
    struct tables *tables = scheduler->config.tables;
    struct table_merge *merge = top_of(scheduler);
    merge_pace_charge(scheduler->config.pace, scheduler->config.class, scheduler->began_ns,
                      merge->piece_bytes);
    if (scheduler->err != ERR_OK) {
        on_merge_failed(scheduler, merge->failed);
        remove_merge(scheduler, scheduler->depth - 1);
        scheduler->has_leftovers = true;
        return;
    }
    const bool is_dropped = table_ranges_overlap(range_of_id(&merge->id), tables->dropped);
    forget_dropped(scheduler);
    if (is_dropped || !merge->is_complete)
        return;
    log_debug(env_of(scheduler)->log, "table.merged", "file=%s", merge->output.path);
    if (scheduler->check.file != NULL &&
        table_ranges_overlap(range_of_id(&scheduler->check.file->header.id),
                             range_of_id(&merge->id)))
        table_reader_release(&scheduler->check);
    tables_add(tables, &merge->output);
    merge->output = (struct table_file){0};
    scheduler->has_leftovers |= merge->inputs[0].reader.file != NULL;
    scheduler->pause_ns = 0;
    remove_merge(scheduler, scheduler->depth - 1);
}

/* A corrupt input is made anew, as when a lookup meets it. */
static void on_merge_failed(struct table_scheduler *scheduler, const struct table_input *input)
{
    struct segments *segments = segments_of(scheduler);
    scheduler->retry_ns = pause_after_failure(scheduler, "table.not_merged");
    if (input == NULL)
        return;
    uint32_t i = input->range.from;
    if (input->reader.file != NULL) {
        tables_on_damage(scheduler->config.tables, table_of(scheduler, input->reader.file),
                         scheduler->err);
    } else if (scheduler->err == ERR_CORRUPT && !segments->holed && is_indexed(segments, i)) {
        const enum err err = segments_rebuild(segments, i, &i);
        (void)err; /* the next try meets it again */
    }
}

static void on_checked(struct table_scheduler *scheduler)
{
    const struct table_scheduler_config *config = &scheduler->config;
    struct lookup_table *table = table_of(scheduler, scheduler->check.file);
    const uint64_t bytes = min_u64(config->piece_bytes, table_file_bytes(&table->file.header));
    scheduler->check_ns = scheduler->began_ns + bytes * NS_PER_S / config->check_bytes_per_s;
    if (scheduler->err == ERR_OK)
        return;
    if (scheduler->err != ERR_NOTFOUND)
        tables_on_damage(config->tables, table, scheduler->err);
    scheduler->check_from = table_range_of(table).to;
    table_reader_release(&scheduler->check);
}

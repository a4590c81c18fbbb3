/* The steps of archived/core/plan.h, as requests and reads. */
#include "archived/ship/bucket.h"

#include <sys/random.h>

#include "archived/ship/cache.h"
#include "common/clock.h"

#define OBJECT_BYTES (16U << 20)
#define MERGE_COUNT  100U
/* Other times follow archive.interval_ms, up to what they are at its default. */
#define INTERVAL_MS_MAX     5000U
#define LIST_INTERVALS      720U
#define DOUBT_INTERVALS     12U
#define PAUSES_PER_INTERVAL 5U
#define CACHE_MS            60000
/* A segment may have been replaced since the bucket's report. These pauses outlast the next one. */
#define READ_FAILURES_QUIET 4U

static enum err carry_out(struct shipped *shipped, const struct step *step, struct storage *storage,
                          struct buf *object);
static enum err read_entries(struct shipped *shipped, const struct step *step,
                             struct storage *storage, struct buf *object, struct reading *reading,
                             struct wal_point *ret_before);
static enum err write_object(struct shipped *shipped, const struct step *step,
                             struct storage *storage, struct buf *object);
static enum err survey(struct shipped *shipped, struct storage *storage);
static void on_failed(struct shipped *shipped, const struct step *step, enum err err,
                      const char *error);

static int64_t now_ms(void)
{
    return (int64_t)clock_monotonic_ms();
}

static uint64_t unit_ms(const struct config *config)
{
    return min_u64(config->archive.interval_ms, INTERVAL_MS_MAX);
}

struct shipped *shipped_new(const struct bucket_env *env, uint32_t bucket,
                            const struct archive_key *key)
{
    const struct config *config = env->config;
    struct shipped *shipped = calloc(1, sizeof *shipped);
    ASSERT(shipped != NULL);
    shipped->env = env;
    shipped->bucket = bucket;
    shipped->plan.config = (struct plan_config){.object_bytes = OBJECT_BYTES,
                                                .merge_count = MERGE_COUNT,
                                                .list_ms = LIST_INTERVALS * unit_ms(config),
                                                .doubt_ms = DOUBT_INTERVALS * unit_ms(config),
                                                .undo_ms = config->archive.undo_ms,
                                                .keeps_ms = config->archive.storage_keeps_ms,
                                                .key_id = key->id};
    local_open(&shipped->log, config, &env->cluster_id, bucket);
    cache_read(config, &shipped->log, &shipped->plan.listing);
    return shipped;
}

void shipped_free(struct shipped *shipped)
{
    if (shipped->has_compared)
        cache_write(shipped->env->config, &shipped->log, &shipped->plan.listing);
    plan_release(&shipped->plan);
    local_close(&shipped->log);
    free(shipped);
}

void shipped_on_news(struct shipped *shipped, const struct bucket_news *news)
{
    const struct bucket_news *old = &shipped->news;
    const struct rec_archive_point *point = &news->point;
    struct plan *plan = &shipped->plan;
    const bool begins = old->point.idx == 0 || point->term != old->point.term ||
                        news->generation != old->generation;
    if (begins)
        plan_on_lead(plan, now_ms());
    local_set_end(&shipped->log, (struct lsn){point->segment, point->offset});
    if (begins || point->rewrites != old->point.rewrites || news->erased_idx > old->erased_idx)
        (void)local_look(&shipped->log, 0, UINT64_MAX, plan);
    plan_on_log(plan, &(struct log_facts){.commit_idx = point->idx,
                                          .confirmed_ms = (int64_t)point->confirmed_ms,
                                          .erased_idx = news->erased_idx,
                                          .rewritten_idx = local_rewritten_idx(&shipped->log)});
    if (news->cut.first_idx != 0)
        plan_on_cut(plan, &news->cut);
    shipped->news = *news;
}

struct step shipped_work(struct shipped *shipped, struct storage *storage, struct buf *object)
{
    struct plan *plan = &shipped->plan;
    const struct step step = plan_next(plan, now_ms());
    const enum err err = carry_out(shipped, &step, storage, object);
    const bool pauses = plan->urgent_at_ms > step.begun_ms || plan->upkeep_at_ms > step.begun_ms;
    if (err != ERR_OK) {
        on_failed(shipped, &step, err, storage->error);
    } else if (!pauses && (step.kind == STEP_WAIT || step.kind == shipped->failed)) {
        shipped->error[0] = '\0';
        shipped->failures[step.is_urgent] = 0;
    } else if (step.is_urgent && step.kind != STEP_WAIT) {
        shipped->failures[true] = 0;
    }
    if (shipped->has_compared && step.begun_ms - shipped->cached_ms >= CACHE_MS) {
        cache_write(shipped->env->config, &shipped->log, &plan->listing);
        shipped->has_compared = false;
        shipped->cached_ms = step.begun_ms;
    }
    return step;
}

static enum err carry_out(struct shipped *shipped, const struct step *step, struct storage *storage,
                          struct buf *object)
{
    struct plan *plan = &shipped->plan;
    const uint64_t generation = shipped->news.generation;
    struct listing listing = {0};
    struct reading reading;
    struct wal_point before;
    char marker[OBJECT_NAME_SIZE];
    marker_name_print(&step->marker, marker);
    const struct storage_key key =
        step->kind == STEP_DELETE ? storage_object_key(generation, shipped->bucket, &step->object)
                                  : storage_key(generation, shipped->bucket, marker);
    enum err err = ERR_OK;
    switch (step->kind) {
    case STEP_WAIT:
        break;
    case STEP_LIST:
        err = storage_read_listing(storage, generation, shipped->bucket, &listing);
        if (err == ERR_OK)
            plan_on_listed(plan, step, &listing, now_ms());
        listing_release(&listing);
        break;
    case STEP_LOCATE:
        err = read_entries(shipped, step, storage, NULL, &reading, &before);
        if (err == ERR_OK)
            plan_on_located(plan, step, reading.name.last_chain);
        break;
    case STEP_WRITE:
        return write_object(shipped, step, storage, object);
    case STEP_COMPARE:
        err = read_entries(shipped, step, storage, NULL, &reading, &before);
        if (err == ERR_OK)
            plan_on_compared(plan, step, &reading);
        (void)local_look(&shipped->log, step->after, step->last, plan);
        shipped->has_compared = true;
        break;
    case STEP_DELETE:
        err = storage_remove(storage, key.text);
        if (err == ERR_OK)
            plan_on_deleted(plan, step);
        break;
    case STEP_SURVEY:
        return survey(shipped, storage);
    case STEP_MARK:
        err = storage_put(storage, key.text, span_str("\n"));
        if (err == ERR_OK)
            plan_on_marked(plan, step, now_ms());
        shipped->has_compared = true;
        break;
    case STEP_UNMARK:
        err = storage_remove(storage, key.text);
        if (err == ERR_OK)
            plan_on_unmarked(plan, step);
        break;
    }
    return err;
}

/* object: NULL if only the hash is wanted. ERR_READ. */
static enum err read_entries(struct shipped *shipped, const struct step *step,
                             struct storage *storage, struct buf *object, struct reading *reading,
                             struct wal_point *ret_before)
{
    const struct archive_key *key = &storage->access->key;
    struct object_writer writer;
    struct local_reading local = {.step = step,
                                  .bytes_max = object != NULL ? OBJECT_BYTES : UINT64_MAX,
                                  .writer = &writer,
                                  .on_read = shipped->env->on_read,
                                  .ctx = shipped->env->ctx};
    object_writer_begin(&writer, key, object);
    const enum err err = local_read(&shipped->log, &local);
    *reading =
        (struct reading){.name = {.after = step->after,
                                  .last = local.last.idx,
                                  .after_chain = archive_key_hide_chain(key, local.before.chain),
                                  .last_chain = archive_key_hide_chain(key, local.last.chain)},
                         .is_complete = local.is_complete,
                         .lacks_parts = local.lacks_parts};
    object_writer_end(&writer, &reading->name);
    *ret_before = local.before;
    if (err == ERR_OK)
        return ERR_OK;
    return storage_fail(storage, ERR_READ,
                        "bucket %" PRIu32 ": can't read its log behind entry %" PRIu64
                        " (segment %" PRIu64 "): %s; see `sierradb verify`",
                        shipped->bucket, local.last.idx, local.damaged_segment, err_text(err));
}

static enum err write_object(struct shipped *shipped, const struct step *step,
                             struct storage *storage, struct buf *object)
{
    const struct bucket_env *env = shipped->env;
    struct plan *plan = &shipped->plan;
    struct object_envelope envelope = {.bucket = shipped->bucket};
    struct reading reading;
    struct wal_point before;
    enum err err = read_entries(shipped, step, storage, object, &reading, &before);
    /* If a segment was replaced meanwhile, nobody knows which edition was read. */
    if (local_look(&shipped->log, step->after, reading.name.last, plan) || err != ERR_OK ||
        !plan_on_read(plan, step, &reading))
        return err;
    if (!env->leads(env->ctx, shipped->bucket, shipped->news.point.term))
        return storage_fail(storage, ERR_READ, "the supervisor doesn't confirm the leader");
    ASSERT(getrandom(envelope.salt, sizeof envelope.salt, 0) == sizeof envelope.salt);
    object_seal(object, &storage->access->key, &reading.name, envelope,
                &(struct object_head){.cluster_id = env->cluster_id,
                                      .bucket_count = env->config->bucket.count,
                                      .partition_count = env->config->partition.count,
                                      .data_format = shipped->news.format,
                                      .segment_bytes = env->config->segment.size_bytes,
                                      .written_ms = clock_wall_ms(),
                                      .after_term = before.term,
                                      .after_chain = before.chain});
    err = storage_put(
        storage, storage_object_key(shipped->news.generation, shipped->bucket, &reading.name).text,
        buf_span(object));
    if (err != ERR_OK)
        return err;
    storage->access->sent_bytes += object->len;
    plan_on_stored(plan, step, &reading, object->len, now_ms());
    return ERR_OK;
}

static enum err survey(struct shipped *shipped, struct storage *storage)
{
    struct buf generations = {0};
    enum archive_wait kept = ARCHIVE_WAIT_NONE;
    enum err err = storage_read_generations(storage, &generations);
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &generations); i++) {
        if (BUF_ITEMS(uint64_t, &generations)[i] != shipped->news.generation)
            kept = ARCHIVE_WAIT_GENERATION;
    }
    buf_release(&generations);
    if (err == ERR_OK && kept == ARCHIVE_WAIT_NONE && shipped->plan.config.keeps_ms == 0)
        err = storage->ops->ask_versioning(storage, &kept);
    if (err == ERR_OK)
        plan_on_surveyed(&shipped->plan, kept, now_ms());
    return err;
}

/* Pauses double from a fifth of an interval to twelve of them, less up to half at random. What
 * needs an operator gets the longest at once. */
static void on_failed(struct shipped *shipped, const struct step *step, enum err err,
                      const char *error)
{
    const uint64_t unit = unit_ms(shipped->env->config);
    const unsigned failures = shipped->failures[step->is_urgent]++;
    const uint64_t doubled = (unit / PAUSES_PER_INTERVAL) << min_u64(failures, 10);
    const uint64_t pause_ms = min_u64(err == ERR_IO ? UINT64_MAX : doubled, DOUBT_INTERVALS * unit);
    uint32_t random;
    ASSERT(getrandom(&random, sizeof random, 0) == sizeof random);
    struct step failed = *step;
    if (err == ERR_READ) /* no request was made */
        failed.kind = STEP_WAIT;
    plan_on_failed(&shipped->plan, &failed, now_ms(), pause_ms - (random % (pause_ms / 2)));
    if (err == ERR_READ && failures < READ_FAILURES_QUIET)
        return;
    shipped->failed = step->kind;
    memcpy(shipped->error, error, sizeof shipped->error);
}

struct rec_shipped_bucket shipped_report(const struct shipped *shipped, uint64_t *ret_stored_bytes)
{
    const struct plan_status status = plan_status(&shipped->plan, now_ms());
    *ret_stored_bytes = status.stored_bytes;
    return (struct rec_shipped_bucket){.bucket = shipped->bucket,
                                       .term = shipped->news.point.term,
                                       .state = status.state,
                                       .idx = status.idx,
                                       .position = status.position,
                                       .current_ms = (uint64_t)status.current_ms,
                                       .erased_idx = status.erased_idx,
                                       .waits = status.waits};
}

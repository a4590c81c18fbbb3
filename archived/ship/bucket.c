/* Carries out a planner's step: it reads the local log, sends requests to the storage, and reports
 * each result.
 *
 * An upload reads its entries first, then looks whether compaction has rewritten them, and is sent
 * only if the planner still wants it and this node still leads the bucket in the same term. */
#include "archived/ship/bucket.h"

#include <sys/random.h>

#include "archived/ship/cache.h"
#include "archived/ship/fetch.h"
#include "common/clock.h"

#define CACHE_MS            60000
#define CACHE_MS_PER_OBJECT 100U /* keeps the writes of a long listing below 2 KB/s */

static enum err carry_out(struct bucket_io *io, const struct step *step, struct storage *storage,
                          struct buf *object);
static enum err read_entries(struct bucket_io *io, const struct step *step, struct storage *storage,
                             struct buf *object, struct reading *reading,
                             struct wal_point *ret_before);
static enum err write_object(struct bucket_io *io, const struct step *step, struct storage *storage,
                             struct buf *object);
static enum err read_back(struct bucket_io *io, const struct step *step, struct storage *storage);
static enum err check_retention(struct bucket_io *io, struct storage *storage);
static enum err list_versions(struct bucket_io *io, struct storage *storage);

static int64_t now_ms(void)
{
    return (int64_t)clock_monotonic_ms();
}

static enum err put_key(struct bucket_io *io, struct storage *storage, struct storage_key key,
                        struct span bytes)
{
    pthread_mutex_unlock(io->lock);
    const enum err err = storage_put(storage, key.text, bytes);
    pthread_mutex_lock(io->lock);
    return err;
}

static enum err remove_key(struct bucket_io *io, struct storage *storage, struct storage_key key)
{
    pthread_mutex_unlock(io->lock);
    const enum err err = storage_remove(storage, key.text);
    pthread_mutex_lock(io->lock);
    return err;
}

static uint64_t end_of(const struct listing *listing)
{
    const size_t count = listing_count(listing);
    return count > 0 ? listing_at(listing, count - 1)->reach : 0;
}

static void write_cache(struct bucket_io *io)
{
    const struct listing *listing = &io->shipper.plan.listing;
    cache_write(io->env->config, io->shipper.news.generation, &io->log, listing);
    io->cached_idx = end_of(listing);
    io->cache_due_ms = now_ms() + (int64_t)max_u64(io->shipper.plan.config.in_flight_ms_max,
                                                   CACHE_MS_PER_OBJECT * listing_count(listing));
}

static void on_read(void *ctx, uint64_t bytes)
{
    const struct bucket_io *io = ctx;
    pthread_mutex_unlock(io->lock);
    io->env->on_read(io->env->ctx, bytes);
    pthread_mutex_lock(io->lock);
}

struct bucket_io *bucket_io_new(const struct bucket_env *env, uint32_t bucket,
                                pthread_mutex_t *lock, const struct archive_key *key)
{
    const struct config *config = env->config;
    struct bucket_io *io = calloc(1, sizeof *io);
    ASSERT(io != NULL);
    io->env = env;
    io->lock = lock;
    for (const struct archive_key *old = key->next; old != NULL; old = old->next)
        BUF_PUSH(uint64_t, &io->old_key_ids, old->id);
    shipper_init(&io->shipper,
                 &(struct shipper_config){.bucket = bucket,
                                          .interval_ms = config->archive.interval_ms,
                                          .undo_ms = config->archive.undo_ms,
                                          .keeps_ms = config->archive.storage_keeps_ms,
                                          .key_id = key->id,
                                          .old_key_ids = buf_span(&io->old_key_ids),
                                          .scrub = fetch_budget(config)});
    local_open(&io->log, config, &env->cluster_id, bucket);
    return io;
}

void bucket_io_free(struct bucket_io *io)
{
    if (io->has_compared)
        write_cache(io);
    shipper_release(&io->shipper);
    buf_release(&io->old_key_ids);
    local_close(&io->log);
    free(io);
}

void bucket_io_on_news(struct bucket_io *io, const struct bucket_news *news)
{
    if (io->shipper.news.point.idx == 0)
        cache_read(io->env->config, news->generation, &io->log, &io->shipper.plan.listing);
    local_set_end(&io->log, (struct lsn){news->point.segment, news->point.offset});
    if (shipper_suspects_rewrites(&io->shipper, news))
        local_look(&io->log, 0, UINT64_MAX, &io->shipper.plan);
    shipper_on_news(&io->shipper, news, local_rewritten_idx(&io->log), now_ms());
}

struct step bucket_io_work(struct bucket_io *io, const struct dispatch_task *task,
                           struct storage *storage, struct buf *object)
{
    struct plan *plan = &io->shipper.plan;
    const struct step step = plan_next(plan, task->slot, task->is_urgent, now_ms());
    struct step_result result = {.err = carry_out(io, &step, storage, object),
                                 .error = storage->error};
    if (result.err != ERR_OK)
        ASSERT(getrandom(&result.random, sizeof result.random, 0) == sizeof result.random);
    shipper_on_step(&io->shipper, &step, &result, now_ms());
    if (plan->state == PLAN_JOINED && end_of(&plan->listing) != io->cached_idx &&
        step.begun_ms >= io->cache_due_ms)
        write_cache(io); /* The cache lets a later process notice lost objects. */
    if (io->has_compared && step.begun_ms - io->cached_ms >= CACHE_MS) {
        write_cache(io);
        io->has_compared = false;
        io->cached_ms = step.begun_ms;
    }
    return step;
}

static enum err carry_out(struct bucket_io *io, const struct step *step, struct storage *storage,
                          struct buf *object)
{
    struct plan *plan = &io->shipper.plan;
    const uint64_t generation = io->shipper.news.generation;
    struct listing listing = {0};
    struct reading reading;
    struct wal_point before;
    char marker[OBJECT_NAME_SIZE];
    marker_name_print(&step->marker, marker);
    const struct storage_key key =
        step->kind == STEP_DELETE
            ? storage_object_key(generation, io->shipper.bucket, &step->object)
            : storage_key(generation, io->shipper.bucket, marker);
    enum err err = ERR_OK;
    switch (step->kind) {
    case STEP_WAIT:
        break;
    case STEP_LIST:
        pthread_mutex_unlock(io->lock);
        err = storage_read_listing(storage, generation, io->shipper.bucket, &listing);
        pthread_mutex_lock(io->lock);
        if (err == ERR_OK)
            plan_on_listed(plan, step, &listing, now_ms());
        listing_release(&listing);
        break;
    case STEP_LOCATE:
        err = read_entries(io, step, storage, NULL, &reading, &before);
        if (err == ERR_OK)
            plan_on_located(plan, step, reading.name.last_chain);
        break;
    case STEP_WRITE:
        return write_object(io, step, storage, object);
    case STEP_COMPARE:
        err = read_entries(io, step, storage, NULL, &reading, &before);
        local_look(&io->log, step->after, step->last, plan);
        if (err == ERR_OK)
            plan_on_compared(plan, step, &reading);
        io->has_compared = true;
        break;
    case STEP_DELETE:
        err = remove_key(io, storage, key);
        if (err == ERR_OK)
            plan_on_deleted(plan, step);
        break;
    case STEP_FETCH:
        return read_back(io, step, storage);
    case STEP_CHECK_RETENTION:
        return check_retention(io, storage);
    case STEP_LIST_VERSIONS:
        return list_versions(io, storage);
    case STEP_MARK:
        err = put_key(io, storage, key, span_str("\n"));
        if (err == ERR_OK)
            plan_on_marked(plan, step, now_ms());
        io->has_compared = true;
        break;
    case STEP_UNMARK:
        err = remove_key(io, storage, key);
        if (err == ERR_OK)
            plan_on_unmarked(plan, step);
        break;
    }
    return err;
}

/* Reads the step's entries from the log, and packs them into `object`, which is NULL if only their
 * name is wanted. Any failure is returned as ERR_READ. */
static enum err read_entries(struct bucket_io *io, const struct step *step, struct storage *storage,
                             struct buf *object, struct reading *reading,
                             struct wal_point *ret_before)
{
    const struct archive_key *key = archive_key_find(&storage->access->key, step->key_id);
    struct object_writer writer;
    struct local_reading local = {.step = step,
                                  .bytes_max = object != NULL ? io->shipper.plan.config.object_bytes
                                                              : UINT64_MAX,
                                  .writer = &writer,
                                  .on_read = on_read,
                                  .ctx = io};
    object_writer_begin(&writer, key, object);
    const enum err err = local_read(&io->log, &local);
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
                        io->shipper.bucket, local.last.idx, local.damaged_segment, err_text(err));
}

static enum err write_object(struct bucket_io *io, const struct step *step, struct storage *storage,
                             struct buf *object)
{
    const struct bucket_env *env = io->env;
    struct plan *plan = &io->shipper.plan;
    struct object_envelope envelope = {.bucket = io->shipper.bucket};
    struct reading reading;
    struct wal_point before;
    enum err err = read_entries(io, step, storage, object, &reading, &before);
    local_look(&io->log, step->after, reading.name.last, plan);
    if (err != ERR_OK || !plan_on_read(plan, step, &reading))
        return err;
    if (!env->leads(env->ctx, io->shipper.bucket, io->shipper.news.point.term))
        return storage_fail(storage, ERR_READ, "the supervisor doesn't confirm the leader");
    ASSERT(getrandom(envelope.salt, sizeof envelope.salt, 0) == sizeof envelope.salt);
    object_seal(object, &storage->access->key, &reading.name, envelope,
                &(struct object_head){.cluster_id = env->cluster_id,
                                      .bucket_count = env->config->bucket.count,
                                      .partition_count = env->config->partition.count,
                                      .data_format = io->shipper.news.format,
                                      .segment_bytes = env->config->segment.size_bytes,
                                      .written_ms = clock_wall_ms(),
                                      .after_term = before.term,
                                      .after_chain = before.chain});
    err =
        put_key(io, storage,
                storage_object_key(io->shipper.news.generation, io->shipper.bucket, &reading.name),
                buf_span(object));
    if (err != ERR_OK)
        return err;
    storage->access->sent_bytes += object->len;
    plan_on_stored(plan, step, &reading, object->len, now_ms());
    return ERR_OK;
}

static enum err read_back(struct bucket_io *io, const struct step *step, struct storage *storage)
{
    struct fetched fetched;
    const uint64_t generation = io->shipper.news.generation;
    pthread_mutex_unlock(io->lock);
    const enum err err =
        fetch_object(storage, generation, io->shipper.bucket, &step->object, &fetched);
    pthread_mutex_lock(io->lock);
    if (err == ERR_OK)
        plan_on_fetched(&io->shipper.plan, step, fetched.damage, fetched.bytes, now_ms());
    return err;
}

/* Finds what may keep erased content beyond this generation's objects: another generation, or a
 * storage with versioning. If archive.storage_keeps_ms is set, versioning is assumed and not asked
 * for. */
static enum err check_retention(struct bucket_io *io, struct storage *storage)
{
    struct buf generations = {0};
    enum archive_wait kept = ARCHIVE_WAIT_NONE;
    const uint64_t generation = io->shipper.news.generation;
    pthread_mutex_unlock(io->lock);
    enum err err = storage_read_generations(storage, &generations);
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &generations); i++) {
        if (BUF_ITEMS(uint64_t, &generations)[i] != generation)
            kept = ARCHIVE_WAIT_GENERATION;
    }
    buf_release(&generations);
    if (err == ERR_OK && kept == ARCHIVE_WAIT_NONE && io->shipper.plan.config.keeps_ms == 0)
        err = storage->ops->ask_versioning(storage, &kept);
    pthread_mutex_lock(io->lock);
    if (err == ERR_OK)
        plan_on_retention_checked(&io->shipper.plan, kept, now_ms());
    return err;
}

static enum err list_versions(struct bucket_io *io, struct storage *storage)
{
    const struct storage_key folder =
        storage_key(io->shipper.news.generation, io->shipper.bucket, "");
    const struct version_scan scan = io->shipper.plan.versions.scan;
    struct version_page page = {0};
    pthread_mutex_unlock(io->lock);
    const enum err err = storage_read_versions(storage, scan.after, &page);
    pthread_mutex_lock(io->lock);
    if (err == ERR_OK)
        plan_on_versions(&io->shipper.plan, &page, folder.text, now_ms());
    version_page_release(&page);
    return err;
}

/* The slow check of sealed segments. */
#include "bucketd/core/repair/scrub.h"

#include <inttypes.h>
#include <stdlib.h>

#include "bucketd/core/log/segment.h"

#define PIECE_BYTES (4u << 20)
#define NS_PER_S    1000000000ull
/* A read that fails is tried again until the pause has reached this length. Then it is damage. */
#define RETRY_PAUSE_NS NS_PER_S

static void work(struct job *job, struct disk *disk);
static enum err check_front(struct scrub *scrub, struct wal_reader *reader);
static enum err check_batch(struct scrub *scrub, struct wal_reader *reader);
static void on_done(struct job *job);
static void end_segment(struct scrub *scrub);

/* Whether the job's piece has completed an intact segment. */
static bool is_audited(const struct scrub *scrub)
{
    return scrub->config.segments != NULL && scrub->err == ERR_OK && scrub->offset == scrub->end;
}

void scrub_init(struct scrub *scrub, const struct scrub_config *config, struct env *env)
{
    *scrub = (struct scrub){
        .job = {.work = work, .done = on_done, .kind = JOB_BUILD},
        .config = *config,
        .env = env,
        .segment = config->first,
    };
}

uint64_t scrub_turn(struct scrub *scrub, uint64_t now, uint64_t newest)
{
    if (scrub->config.bytes_per_s == 0 || scrub->running || newest == 0)
        return UINT64_MAX;
    if (now < scrub->next_ns)
        return scrub->next_ns;
    if (scrub->left == 0)
        scrub->left = scrub->count = newest;
    scrub->segment %= min_u64(scrub->count, newest);
    scrub->running = true;
    scrub->next_ns = now;
    if (scrub->config.segments != NULL)
        scrub->disk_id = wal_disk_id(scrub->config.segments->config.wal);
    env_start_job(scrub->env, &scrub->job);
    return UINT64_MAX;
}

void scrub_on_replaced(struct scrub *scrub, uint64_t segment)
{
    if (segment != scrub->segment)
        return;
    scrub->replaced = scrub->running;
    if (!scrub->running)
        scrub->offset = 0;
}

/* --- in the job --- */

static void work(struct job *job, struct disk *disk)
{
    struct scrub *scrub = (struct scrub *)job;
    struct wal_reader reader;
    char path[48];
    scrub->piece = 0;
    wal_data_path(scrub->segment, false, path);
    scrub->err = wal_reader_open(&reader, disk, path);
    if (scrub->err != ERR_OK)
        return;
    if (scrub->offset == 0)
        scrub->err = check_front(scrub, &reader);
    while (scrub->err == ERR_OK && scrub->offset < scrub->end && scrub->piece < PIECE_BYTES)
        scrub->err = check_batch(scrub, &reader);
    wal_reader_close(&reader);
    struct format_salt salt = scrub->config.salt;
    salt.segment = scrub->segment;
    if (is_audited(scrub))
        scrub->audit = audit_segment(disk, &salt, scrub->disk_id);
}

_Static_assert(offsetof(struct scrub, job) == 0, "a job is its scrub");

static enum err check_front(struct scrub *scrub, struct wal_reader *reader)
{
    struct format_salt salt = scrub->config.salt;
    struct wal_front front;
    struct buf what = {0};
    uint64_t *next_seq = NULL;
    salt.segment = scrub->segment;
    enum err err = wal_front_read(reader, &salt, NULL, &front, &next_seq, &what);
    free(next_seq);
    buf_release(&what);
    if (err != ERR_OK)
        return err;
    if (front.checkpoint_bad[0] || front.checkpoint_bad[1] || !front.sealed)
        return ERR_CORRUPT;
    scrub->offset = scrub->piece = front.header.data_start;
    scrub->end = front.footer.data_end;
    scrub->batch_no = front.checkpoint.batch_no;
    return ERR_OK;
}

static enum err check_batch(struct scrub *scrub, struct wal_reader *reader)
{
    struct format_salt salt = scrub->config.salt;
    const uint8_t *bytes = NULL;
    struct batch_mark mark;
    salt.segment = scrub->segment;
    uint32_t base = wal_salt_base(&salt);
    enum err err = wal_reader_get(reader, scrub->offset, BATCH_MARK_BYTES, &bytes);
    if (err != ERR_OK)
        return err;
    if (!batch_read_mark(base, scrub->offset, bytes, &mark) || mark.number != scrub->batch_no + 1 ||
        mark.bytes > scrub->end - scrub->offset)
        return ERR_CORRUPT;
    err = wal_reader_get(reader, scrub->offset, mark.bytes, &bytes);
    if (err != ERR_OK)
        return err;
    scrub->offset += mark.bytes;
    scrub->piece += mark.bytes;
    scrub->batch_no = mark.number;
    return batch_check(base, &mark, bytes) == NULL ? ERR_OK : ERR_CORRUPT;
}

/* --- its end --- */

static void on_done(struct job *job)
{
    struct scrub *scrub = (struct scrub *)job;
    scrub->running = false;
    scrub->counts.bytes += scrub->piece;
    /* next_ns is when the piece was begun. */
    const struct budget_step step = {
        .kind = BACKGROUND_SCRUB,
        .began_ns = scrub->next_ns,
        .cpu_ns = job->cpu_ns,
        .own_due_ns = scrub->next_ns + scrub->piece * NS_PER_S / scrub->config.bytes_per_s};
    scrub->next_ns = budget_charge(&scrub->env->core.budget, step);
    if (scrub->replaced) {
        scrub->replaced = false;
        scrub->offset = 0;
        return;
    }
    if (scrub->err == ERR_IO && scrub->retry.pause_ns < RETRY_PAUSE_NS) {
        (void)retry_on_failure(&scrub->retry, scrub->next_ns, ERR_IO); /* The disk logs it. */
        scrub->next_ns = scrub->retry.due_ns;
        return;
    }
    retry_on_success(&scrub->retry);
    if (scrub->err != ERR_OK) {
        scrub->counts.damaged++;
        log_error(scrub->env->log, "scrub.damage",
                  "segment=%" PRIu64 " offset=%" PRIu64 " error=%s", scrub->segment, scrub->offset,
                  err_name(scrub->err));
        scrub->config.on_damage(scrub->config.ctx, scrub->segment);
    }
    if (is_audited(scrub))
        audit_apply(scrub->config.segments, scrub->segment, scrub->audit);
    if (scrub->err != ERR_OK || scrub->offset == scrub->end)
        end_segment(scrub);
}

static void end_segment(struct scrub *scrub)
{
    scrub->segment++;
    scrub->offset = 0;
    if (--scrub->left > 0)
        return;
    scrub->counts.rounds++;
    scrub->next_ns += scrub->config.pause_ns;
    log_info(scrub->env->log, "scrub.round", "bytes=%" PRIu64 " damaged=%" PRIu64,
             scrub->counts.bytes, scrub->counts.damaged);
}

/* Decides the next step of a segment's repair (repair.h). Jobs of build.c carry the steps out.
 *
 * 1. A scan finds the stretches of the segment's own entries that are intact, and where the segment
 *    begins and ends. If all is intact, the repair is over.
 * 2. A new file is begun, and grows from the first entry on. An intact stretch is copied, and what
 *    lies between two of them is fetched from one replica after another.
 * 3. If the entries don't fit together, or don't lead to the known end, step 2 begins again with
 *    fewer of the segment's own entries, and finally with none.
 * 4. The complete file is synced, and replaces the old one. For the newest segment the process then
 *    ends, and the next start recovers the log.
 *
 * An entry enters the new file only if it follows the one before by the hash chain. The old file
 * stays as it is until step 4, so a repair that fails or is killed loses nothing, and is repeated.
 * One job or one request is under way at a time. */
#include "bucketd/core/repair/repair.h"

#include <inttypes.h>
#include <stdlib.h>

#include "bucketd/core/repair/build.h"
#include "bucketd/core/repair/notes.h"

/* Entries that another replica may send in one answer. */
#define FETCH_BYTES (1u << 20)
/* If an answer doesn't come in time, the link may be slow. The next request asks for a quarter of
 * the bytes and waits twice as long. This is repeated so many times at most. */
#define MISSES_MAX 4u
/* Own entries that one job copies. */
#define COPY_BYTES (16u << 20)
/* If a scan finds a segment whole, it isn't scanned again for so long. */
#define WHOLE_NS (10000000000ull)
/* To repair the newest segment, the process restarts; this is the least time between restarts. */
#define AGAIN_NS (60000000000ull)
#define NOBODY   UINT32_MAX

enum phase {
    PHASE_IDLE,
    PHASE_BUILD, /* the new file needs its next entries */
    PHASE_FETCH, /* another replica was asked for them */
    PHASE_PLACE, /* the new file is synced; it replaces the old one once it may */
    PHASE_ENDED, /* the process ends */
};

struct repairer {
    struct repairer_config config;
    struct env *env;
    struct wal *wal;
    struct repairer_callbacks callbacks;

    struct repair_notes noted;
    bool newest;       /* the newest segment is damaged */
    bool newest_waits; /* its repair waits for that of the segment before it */
    bool newest_lost;  /* it is missing, or its beginning or its end is: votes may be lost */
    bool needs_leader; /* nothing tells its last entry */
    bool is_stuck;     /* no replica has supplied what a sealed segment lacks */
    uint64_t opened_ns;
    bool stopping, running;
    uint64_t whole_segment, whole_ns;

    /* The repair that is running. */
    enum phase phase;
    uint64_t not_before_ns;
    struct repair_build build;
    bool by_leader;                         /* the new segment becomes a copy of the leader's log */
    uint64_t cap_idx;                       /* the last entry that it may have; 0: no limit */
    uint64_t fetched;                       /* entries from other replicas */
    uint64_t confirmed_idx, confirmed_term; /* 0: not yet */
    uint32_t confirmed_by;

    /* The request that was sent last. */
    uint64_t fetch_id, asked_from, asked_to, asked_term, deadline_ns;
    uint32_t asked_node;
    bool confirming;
    uint32_t peer, refusals; /* counts the peers that were asked; useless answers in a row */
    uint32_t misses;         /* answers that didn't come in time for this segment */
    bool mismatch;           /* a replica's entries didn't follow the ones here */

    /* The leader, and the end of its log when it first answered a tick of this process. */
    uint32_t leader; /* node + 1; 0: none */
    uint64_t leader_term, leader_last_idx;
};

static void remove_leftover(struct repairer *repairer);
static uint64_t start_again(struct repairer *repairer, uint64_t now);
static void begin(struct repairer *repairer, uint64_t segment, bool newest);
static void start(struct repairer *repairer, enum repair_work work);
static void on_done(struct job *job);
static void on_scanned(struct repairer *repairer);
static void settled(struct repairer *repairer, uint64_t segment);
static void on_no_beginning(struct repairer *repairer);
static void on_added(struct repairer *repairer);
static void rebuild(struct repairer *repairer, bool drop_own);
static void give_up(struct repairer *repairer, const char *why, enum err err);
static void beyond_repair(struct repairer *repairer, const char *why);
static void go_on(struct repairer *repairer, uint64_t now);
static void ask_sealed(struct repairer *repairer, uint64_t now);
static void ask_newest(struct repairer *repairer, uint64_t now);
static void ask_leader(struct repairer *repairer, uint64_t now);
static uint32_t next_peer(const struct repairer *repairer);
static void fetch(struct repairer *repairer, uint32_t node, uint64_t to_idx, uint64_t now);
static void refused(struct repairer *repairer, bool mismatch);
static void confirm(struct repairer *repairer);
static void place(struct repairer *repairer);
static void place_newest(struct repairer *repairer);
static bool leader_known(const struct repairer *repairer);

struct repairer *repairer_new(const struct repairer_config *config, struct env *env,
                              struct wal *wal, const struct repairer_callbacks *callbacks)
{
    struct repairer *repairer = calloc(1, sizeof *repairer);
    ASSERT(repairer != NULL);
    repairer->config = *config;
    repairer->env = env;
    repairer->wal = wal;
    repairer->callbacks = *callbacks;
    return repairer;
}

void repairer_free(struct repairer *repairer)
{
    if (repairer == NULL)
        return;
    repair_build_release(&repairer->build);
    repair_notes_release(&repairer->noted);
    free(repairer);
}

void repairer_open(struct repairer *repairer, const struct wal_recovery *recovery)
{
    remove_leftover(repairer);
    repairer->opened_ns = repairer->env->ops->now_ns(repairer->env);
    repairer->newest = recovery->damaged;
    repairer->newest_lost = recovery->lost_end || recovery->is_cut_short;
    repairer->needs_leader = recovery->damaged && recovery->hole_last == UINT64_MAX;
}

static void remove_leftover(struct repairer *repairer)
{
    enum err err = rewrite_remove(repairer->env->disk);
    if (err != ERR_OK)
        log_warn(repairer->env->log, "repair.leftover", "error=%s", err_name(err));
}

void repairer_note(struct repairer *repairer, uint64_t segment)
{
    repair_notes_add(&repairer->noted, segment);
}

void repairer_stop(struct repairer *repairer)
{
    repairer->stopping = true;
}

bool repairer_needs_leader(const struct repairer *repairer)
{
    return repairer->needs_leader;
}

bool repairer_is_stuck(const struct repairer *repairer)
{
    return repairer->is_stuck;
}

uint64_t repairer_waiting(const struct repairer *repairer)
{
    return repairer->noted.len + repairer->newest;
}

uint64_t repairer_turn(struct repairer *repairer, uint64_t now)
{
    if (repairer->running || repairer->stopping || repairer->phase == PHASE_ENDED)
        return UINT64_MAX;
    if (repairer->phase == PHASE_FETCH && now < repairer->deadline_ns)
        return repairer->deadline_ns;
    if (repairer->phase == PHASE_FETCH) {
        repairer->misses += repairer->misses < MISSES_MAX;
        refused(repairer, false);
    }
    if (now < repairer->not_before_ns)
        return repairer->not_before_ns;
    repairer->not_before_ns = 0;
    if (repairer->phase == PHASE_BUILD) {
        go_on(repairer, now);
    } else if (repairer->phase == PHASE_PLACE) {
        place(repairer);
    } else if (repairer->newest && !repairer->newest_waits) {
        begin(repairer, wal_durable(repairer->wal).segment, true);
    } else if (repairer->noted.len > 0 &&
               repairer->noted.list[0] < wal_durable(repairer->wal).segment) {
        uint64_t segment = repairer->noted.list[0];
        bool looked_at = segment == repairer->whole_segment && repairer->whole_ns != 0;
        if (looked_at && now < repairer->whole_ns + WHOLE_NS)
            return repairer->whole_ns + WHOLE_NS;
        begin(repairer, segment, false);
    } else if (repairer->noted.len > 0) {
        return start_again(repairer, now);
    }
    if (repairer->phase == PHASE_FETCH)
        return repairer->deadline_ns;
    return repairer->not_before_ns != 0 ? repairer->not_before_ns : UINT64_MAX;
}

/* --- the steps' ends --- */

/* A read has found damage in the newest segment. Only a start can repair that, so the process
 * restarts. If this replica leads, it first hands the lead to another one. */
static uint64_t start_again(struct repairer *repairer, uint64_t now)
{
    uint64_t at = repairer->opened_ns + AGAIN_NS;
    if (now < at)
        return at;
    if (!repairer->callbacks.led_by_another(repairer->callbacks.ctx)) {
        repairer->callbacks.give_way(repairer->callbacks.ctx);
        repairer->not_before_ns = now + repairer->config.pause_ns;
        return repairer->not_before_ns;
    }
    repairer->phase = PHASE_ENDED;
    repairer->env->ops->fatal(repairer->env, ERR_OK, "damage in the newest segment");
    return UINT64_MAX;
}

static void begin(struct repairer *repairer, uint64_t segment, bool newest)
{
    log_info(repairer->env->log, "repair.begin", "segment=%" PRIu64 " newest=%d", segment, newest);
    repair_build_release(&repairer->build);
    bool forgot_votes = newest && repairer->newest_lost;
    repairer->build = (struct repair_build){
        .salvage = {.config = repairer->config.wal,
                    .segment = segment,
                    .disk_id =
                        forgot_votes ? wal_new_disk_id(repairer->env) : wal_disk_id(repairer->wal),
                    .newest = newest,
                    .start = {.begun_ms = repairer->env->ops->clock_ms(repairer->env),
                              .edition = wal_new_disk_id(repairer->env)}},
        .commit_idx = newest ? wal_commit_idx(repairer->wal) : UINT64_MAX,
        .hash_seed = repairer->config.hash_seed,
    };
    repairer->by_leader = repairer->mismatch = false;
    repairer->misses = 0;
    repairer->cap_idx = repairer->confirmed_idx = repairer->fetched = 0;
    repairer->refusals = 0;
    start(repairer, REPAIR_SCAN);
}

static void start(struct repairer *repairer, enum repair_work work)
{
    struct repair_build *build = &repairer->build;
    build->job.work = repair_build_work;
    build->job.kind = JOB_BUILD;
    build->job.done = on_done;
    build->owner = repairer;
    build->work = work;
    build->durable = wal_durable(repairer->wal);
    repairer->running = true;
    repairer->phase = PHASE_BUILD;
    env_start_job(repairer->env, &build->job);
}

static void on_done(struct job *job)
{
    struct repair_build *build = (struct repair_build *)job;
    struct repairer *repairer = build->owner;
    repairer->running = false;
    if (build->err != ERR_OK && build->err != ERR_CORRUPT)
        give_up(repairer, repair_work_name(build->work), build->err);
    else if (build->work == REPAIR_SCAN && build->err == ERR_CORRUPT)
        on_no_beginning(repairer);
    else if (build->work == REPAIR_SCAN)
        on_scanned(repairer);
    else if (build->work == REPAIR_ADD)
        on_added(repairer);
    else if (build->work == REPAIR_COPY && build->err == ERR_CORRUPT)
        repair_build_drop_run(build);
    else if (build->work == REPAIR_FINISH)
        repairer->phase = PHASE_PLACE;
}

static void on_scanned(struct repairer *repairer)
{
    const struct salvage *salvage = &repairer->build.salvage;
    if (salvage->whole) {
        log_info(repairer->env->log, "repair.nothing", "segment=%" PRIu64, salvage->segment);
        repairer->whole_segment = salvage->segment;
        repairer->whole_ns = repairer->env->ops->now_ns(repairer->env);
        repairer->phase = salvage->newest ? PHASE_ENDED : PHASE_IDLE;
        settled(repairer, salvage->segment);
        if (salvage->newest) /* a read error has passed: the next start recovers the whole log */
            repairer->env->ops->fatal(repairer->env, ERR_OK, "log found whole");
    } else if (!salvage->newest && !salvage->end_known) {
        beyond_repair(repairer, "its end");
    } else {
        start(repairer, REPAIR_BEGIN);
    }
}

/* If the newest segment's repair has waited for this one, a restart goes on with it. */
static void settled(struct repairer *repairer, uint64_t segment)
{
    repair_notes_remove(&repairer->noted, segment);
    repairer->is_stuck = false;
    if (!repairer->newest_waits || segment + 1 != wal_durable(repairer->wal).segment)
        return;
    repairer->phase = PHASE_ENDED;
    repairer->env->ops->fatal(repairer->env, ERR_OK, "the segment before the newest is whole");
}

/* The segment begins where the one before it ends, so that one is repaired first. */
static void on_no_beginning(struct repairer *repairer)
{
    const struct salvage *salvage = &repairer->build.salvage;
    repair_notes_add(&repairer->noted, salvage->segment - 1);
    repairer->newest_waits |= salvage->newest;
    give_up(repairer, "the segment before", ERR_CORRUPT);
}

static void on_added(struct repairer *repairer)
{
    if (repairer->build.added == 0) {
        refused(repairer, true);
        return;
    }
    repairer->refusals = 0;
    repairer->mismatch = false;
    repairer->fetched += repairer->build.added;
}

/* Starts the new file again. drop_own: with fewer of the segment's own entries. */
static void rebuild(struct repairer *repairer, bool drop_own)
{
    if (drop_own) {
        repairer->build.own++;
        log_warn(repairer->env->log, "repair.own_entries_dropped", "segment=%" PRIu64 " all=%d",
                 repairer->build.salvage.segment, repairer->build.own == OWN_NONE);
    }
    repairer->confirmed_idx = 0;
    repairer->refusals = 0;
    repairer->mismatch = false;
    start(repairer, REPAIR_BEGIN);
}

static void give_up(struct repairer *repairer, const char *why, enum err err)
{
    log_error(repairer->env->log, "repair.failed",
              "segment=%" PRIu64 " at=\"%s\" error=%s effect=\"tried again\"",
              repairer->build.salvage.segment, why, err_name(err));
    repair_build_release(&repairer->build);
    remove_leftover(repairer);
    repairer->phase = PHASE_IDLE;
    repairer->not_before_ns = repairer->env->ops->now_ns(repairer->env) + repairer->config.pause_ns;
}

static void beyond_repair(struct repairer *repairer, const char *why)
{
    give_up(repairer, why, ERR_CORRUPT);
    if (!repairer->callbacks.led_by_another(repairer->callbacks.ctx))
        repairer->callbacks.give_way(repairer->callbacks.ctx);
    repairer->callbacks.beyond_repair(repairer->callbacks.ctx, why);
}

/* --- what comes next --- */

static void go_on(struct repairer *repairer, uint64_t now)
{
    struct repair_build *build = &repairer->build;
    uint64_t next = build->rewrite.state.last_idx + 1;
    uint64_t cap = repairer->cap_idx == 0 ? UINT64_MAX : repairer->cap_idx;
    if (!build->salvage.newest)
        cap = build->salvage.end_idx;
    const struct salvage_run *run = repair_build_run(build, next);
    enum repair_verdict verdict = repair_build_judge(build, repairer->confirmed_idx);
    if (verdict == REPAIR_IS_COMPLETE) {
        start(repairer, REPAIR_FINISH);
    } else if (build->salvage.newest &&
               build->rewrite.batch.at.offset > repairer->config.bytes_max) {
        beyond_repair(repairer, "what the leader has beyond it");
    } else if (verdict == REPAIR_IS_WRONG && build->own == OWN_NONE) {
        beyond_repair(repairer, "its end");
    } else if (verdict == REPAIR_IS_WRONG) {
        rebuild(repairer, true);
    } else if (run != NULL && run->first <= next && next <= cap) {
        build->upto_idx = min_u64(run->last, cap);
        build->bytes = COPY_BYTES;
        start(repairer, REPAIR_COPY);
    } else if (build->salvage.newest) {
        ask_newest(repairer, now);
    } else {
        ask_sealed(repairer, now);
    }
}

static void ask_sealed(struct repairer *repairer, uint64_t now)
{
    fetch(repairer, next_peer(repairer),
          repair_build_hole_last(&repairer->build, repairer->build.salvage.end_idx), now);
}

static void ask_newest(struct repairer *repairer, uint64_t now)
{
    const struct salvage *salvage = &repairer->build.salvage;
    uint64_t next = repairer->build.rewrite.state.last_idx + 1;
    bool known = leader_known(repairer);
    /* The rest can only come from the leader if nothing here tells of further entries, or if the
     * leader's log ends before them: then they were never committed. */
    if (!salvage->end_known || next > salvage->end_idx ||
        (known && repairer->leader_last_idx < next))
        repairer->by_leader = true;
    if (repairer->by_leader) {
        ask_leader(repairer, now);
        return;
    }
    uint32_t node = known && repairer->refusals == 0 ? repairer->leader - 1 : next_peer(repairer);
    fetch(repairer, node, repair_build_hole_last(&repairer->build, salvage->end_idx), now);
}

static void ask_leader(struct repairer *repairer, uint64_t now)
{
    uint64_t last_idx = repairer->build.rewrite.state.last_idx, leader_has;
    if (!leader_known(repairer)) {
        repairer->not_before_ns =
            now + repairer->config.pause_ns; /* a leader's tick ends it early */
        return;
    }
    leader_has = repairer->leader_last_idx;
    if (last_idx < leader_has) {
        fetch(repairer, repairer->leader - 1, repair_build_hole_last(&repairer->build, leader_has),
              now);
    } else if (last_idx == leader_has) {
        fetch(repairer, repairer->leader - 1, last_idx + 1, now);
        repairer->confirming = true;
    } else if (repairer->cap_idx == leader_has) {
        give_up(repairer, "the leader has less", ERR_CORRUPT);
    } else {
        repairer->cap_idx = leader_has;
        rebuild(repairer, false);
    }
}

/* A leader is known, and its term isn't older than this log's. */
static bool leader_known(const struct repairer *repairer)
{
    return repairer->leader != 0 && repairer->leader_term >= wal_term(repairer->wal);
}

/* --- asking --- */

static uint32_t next_peer(const struct repairer *repairer)
{
    uint32_t nodes[ENV_PEERS_MAX];
    uint32_t count = repairer->callbacks.peers(repairer->callbacks.ctx, nodes);
    return count > 0 ? nodes[repairer->peer % count] : NOBODY;
}

static void fetch(struct repairer *repairer, uint32_t node, uint64_t to_idx, uint64_t now)
{
    repairer->phase = PHASE_FETCH;
    repairer->confirming = false;
    repairer->asked_node = node;
    repairer->asked_from = repairer->build.rewrite.state.last_idx + 1;
    repairer->asked_to = to_idx;
    repairer->asked_term = repairer->leader_term;
    repairer->deadline_ns = now + (repairer->config.timeout_ns << repairer->misses);
    repairer->fetch_id++;
    struct buf *out = node != NOBODY ? repairer->env->ops->peer(repairer->env, node) : NULL;
    if (out != NULL)
        msg_pack_fetch(out, &(struct msg_fetch){.id = repairer->fetch_id,
                                                .from_idx = repairer->asked_from,
                                                .to_idx = to_idx,
                                                .bytes = FETCH_BYTES >> (2 * repairer->misses)});
}

/* An answer was of no use, or didn't come: the next replica is asked. If none of them helped and an
 * answer didn't follow the entries here, these may be the wrong ones: the file is built again with
 * fewer of them. */
static void refused(struct repairer *repairer, bool mismatch)
{
    repairer->phase = PHASE_BUILD;
    repairer->peer++;
    repairer->refusals++;
    repairer->mismatch |= mismatch;
    uint32_t nodes[ENV_PEERS_MAX];
    uint32_t all = repairer->callbacks.peers(repairer->callbacks.ctx, nodes) +
                   (repairer->build.salvage.newest ? 1 : 0);
    if (repairer->refusals < (repairer->by_leader ? 1 : all))
        return;
    if (repairer->mismatch && repairer->build.own != OWN_NONE) {
        rebuild(repairer, true);
        return;
    }
    if (repairer->mismatch) {
        beyond_repair(repairer, "others' entries");
        return;
    }
    repairer->refusals = 0;
    repairer->not_before_ns = repairer->env->ops->now_ns(repairer->env) + repairer->config.pause_ns;
    repairer->is_stuck |= !repairer->build.salvage.newest;
    log_warn(repairer->env->log, "repair.waits", "segment=%" PRIu64 " idx=%" PRIu64,
             repairer->build.salvage.segment, repairer->asked_from);
}

void repairer_on_tick(struct repairer *repairer, uint32_t node, const struct msg_tick *tick)
{
    if (!repairer->newest || tick->echo_boot != repairer->config.boot ||
        tick->term < repairer->leader_term)
        return;
    bool is_leader = repairer->leader == node + 1;
    if (!tick->leads && is_leader)
        repairer->leader = 0;
    if (!tick->leads || (is_leader && tick->term == repairer->leader_term))
        return;
    repairer->leader = node + 1;
    repairer->leader_term = tick->term;
    repairer->leader_last_idx = tick->last_idx;
    repairer->cap_idx = 0;
    if (repairer->phase == PHASE_BUILD)
        repairer->not_before_ns = 0;
}

void repairer_on_chunk(struct repairer *repairer, uint32_t node, const struct msg_chunk *chunk)
{
    struct repair_build *build = &repairer->build;
    /* An answer to an earlier request can still be used if the segment's end is known. */
    bool late = node != repairer->asked_node || chunk->id != repairer->fetch_id;
    bool fits = chunk->count > 0 && chunk->prev_chain != 0 && !repairer->by_leader &&
                chunk->from_idx == repairer->asked_from;
    if (repairer->phase != PHASE_FETCH || (late && !fits))
        return;
    /* Without prev_chain, the sender isn't sure that its entries are committed. That does no harm
     * if the segment's end is known: the chain of wrong entries doesn't lead there. */
    bool linked = chunk->from_idx == 1 || chunk->prev_chain != 0;
    bool usable = chunk->from_idx == repairer->asked_from && (linked || !repairer->by_leader) &&
                  (chunk->count > 0 || repairer->confirming);
    if (!usable) {
        refused(repairer, false);
    } else if (linked && chunk->prev_chain != build->rewrite.state.last_chain) {
        refused(repairer, true);
    } else if (repairer->confirming) {
        confirm(repairer);
    } else {
        buf_clear(&build->chunk, 2 * FETCH_BYTES);
        buf_append_span(&build->chunk, chunk->entries);
        build->raw_bytes = chunk->raw_bytes;
        build->upto_idx = repairer->asked_to;
        start(repairer, REPAIR_ADD);
    }
}

/* The leader has the same last entry. By the chain, all entries before it are the same, too. */
static void confirm(struct repairer *repairer)
{
    repairer->phase = PHASE_BUILD;
    if (leader_known(repairer) && repairer->leader == repairer->asked_node + 1 &&
        repairer->leader_term == repairer->asked_term) {
        repairer->confirmed_idx = repairer->build.rewrite.state.last_idx;
        repairer->confirmed_term = repairer->leader_term;
        repairer->confirmed_by = repairer->asked_node;
    }
}

/* --- the new file's place --- */

static void place(struct repairer *repairer)
{
    struct repair_build *build = &repairer->build;
    uint64_t segment = build->salvage.segment;
    if (build->salvage.newest) {
        place_newest(repairer);
        return;
    }
    if (!repairer->callbacks.may_replace(repairer->callbacks.ctx, segment)) {
        repairer->not_before_ns =
            repairer->env->ops->now_ns(repairer->env) + repairer->config.timeout_ns / 10;
        return;
    }
    struct index *index;
    enum err err = rewrite_exchange(&build->rewrite, &index);
    if (err != ERR_OK) {
        repairer->phase = PHASE_ENDED;
        repairer->env->ops->fatal(repairer->env, err, "exchange of a repaired segment");
        return;
    }
    log_info(repairer->env->log, "repair.done",
             "segment=%" PRIu64 " entries=%" PRIu64 " fetched=%" PRIu64, segment,
             build->rewrite.entries, repairer->fetched);
    repairer->phase = PHASE_IDLE;
    repair_build_release(build);
    repairer->callbacks.on_replaced(repairer->callbacks.ctx, segment, index);
    settled(repairer, segment);
}

/* Ends and replaces the segment in one step: a vote that is given in between would be lost. */
static void place_newest(struct repairer *repairer)
{
    struct repair_build *build = &repairer->build;
    const struct wal *wal = repairer->wal;
    uint64_t term = wal_term(wal), voted_for = wal_voted_for(wal);
    if (wal_pending(wal) || wal_flushing(wal))
        return;
    /* The damage may have destroyed this replica's vote of the term. It votes for that term's
     * leader then: that can't elect a second one. */
    if (repairer->confirmed_idx != 0 &&
        (repairer->confirmed_term > term || (repairer->confirmed_term == term && voted_for == 0))) {
        term = repairer->confirmed_term;
        voted_for = (uint64_t)repairer->confirmed_by + 1;
    }
    if (term < build->rewrite.state.term) {
        give_up(repairer, "its term", ERR_CORRUPT);
        return;
    }
    enum err err = rewrite_end(&build->rewrite, term, voted_for);
    if (err == ERR_FULL) {
        give_up(repairer, "end", err);
        return;
    }
    if (err == ERR_OK)
        err = rewrite_publish(&build->rewrite);
    log_info(repairer->env->log, "repair.done",
             "segment=%" PRIu64 " entries=%" PRIu64 " fetched=%" PRIu64, build->salvage.segment,
             build->rewrite.entries, repairer->fetched);
    repairer->phase = PHASE_ENDED;
    repairer->env->ops->fatal(repairer->env, err,
                              err == ERR_OK ? "log repaired" : "exchange of a repaired segment");
}

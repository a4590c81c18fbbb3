/* Older entries for a replica that lags behind what the leader has in memory. A job reads a stretch
 * of the log from the files, and the leader sends it as one lz4 block. The next stretch is read
 * when the replica has acknowledged this one. While it is doubtful where the logs are equal, only
 * the point before the stretch is sent.
 *
 * Replicas without a vote share a speed limit, so that a copy leaves disk and network to clients.
 * For that, they get all but their last stretch this way, also entries that are still in memory.
 * The copy also keeps to the node's budget, unless the bucket lacks a replica. */
#include "bucketd/core/raft/internal.h"
#include "bucketd/core/log/history.h"

#include <inttypes.h>
#include <lz4.h>
#include <stdlib.h>

#include "common/assert.h"

#define STRETCH_BYTES      (1u << 20)
#define COMPRESS_BYTES_MIN 1024u
/* The netds and the receiver spend more on a stretch than the leader does. */
#define COPY_COST_TIMES 3u
#define NS_PER_S           1000000000u

/* A read for one peer. It is kept when it has ended, because the next one goes on where it stopped.
 */
struct catchup {
    struct history_read read;
    struct raft *raft;
    uint32_t node;
    bool running;
    uint64_t began_ns;
    struct chase chase;
    struct catchup *next;
};

static void on_read(struct job *job);
static struct catchup *idle_catchup(struct raft *raft, uint32_t node);
static bool keeps_to_budget(const struct raft *raft, const struct peer *peer, uint64_t now);
static void charge(struct catchup *catchup, const struct peer *peer, uint64_t cpu_ns);
static bool still_holds(struct raft *raft, const struct history_read *read);
static void send_stretch(struct raft *raft, struct peer *peer, const struct history_read *read);

static uint64_t readable_idx(const struct raft *raft, const struct peer *peer)
{
    return min_u64(wal_durable_idx(raft->log), pair_sendable_idx(raft, peer));
}

static bool is_limited(const struct raft *raft, const struct peer *peer)
{
    return raft->wanted.bytes_per_s != 0 && !members_is_voter(raft, peer->node, peer->disk_id);
}

uint64_t catchup_due(const struct raft *raft, const struct peer *peer)
{
    if (members_is_voter(raft, peer->node, peer->disk_id))
        return 0;
    return raft->wanted.waits || !raft_wants(raft, peer->node) ? UINT64_MAX : raft->copy_due_ns;
}

bool catchup_has_backlog(const struct raft *raft, const struct peer *peer)
{
    if (!is_limited(raft, peer))
        return false;
    const uint64_t last = readable_idx(raft, peer);
    struct span stretch;
    const uint64_t count = recent_span(raft->recent, peer->next, last, STRETCH_BYTES, &stretch);
    return peer->next + count <= last;
}

void catchup_start(struct raft *raft, struct peer *peer)
{
    ASSERT(peer->catchup == NULL);
    struct catchup *catchup = idle_catchup(raft, peer->node);
    catchup->running = true;
    peer->catchup = catchup;
    struct history_read *read = &catchup->read;
    read->job.work = history_work;
    read->job.done = on_read;
    read->config = &raft->config.wal;
    read->durable = wal_durable(raft->log);
    read->from_idx = peer->next;
    read->to_idx = readable_idx(raft, peer);
    catchup->began_ns = raft->env->ops->now_ns(raft->env);
    const bool is_small = chase_takes_small_steps(&catchup->chase, &raft->env->core.budget) &&
                          keeps_to_budget(raft, peer, catchup->began_ns);
    const uint64_t bytes = is_small ? BUDGET_STEP_BYTES : STRETCH_BYTES;
    read->bytes = peer->doubted ? 0 : bytes;
    env_start_job(raft->env, &read->job);
}

void catchup_abandon(struct peer *peer)
{
    peer->catchup = NULL;
}

void raft_reread_below(struct raft *raft, uint64_t idx)
{
    if (raft_is_alone(raft))
        return;
    recent_forget(raft->recent, min_u64(idx, wal_durable_idx(raft->log)));
    for (uint32_t i = 0; i < raft->peer_count; i++)
        catchup_abandon(&raft->peers[i]);
}

void catchup_forget(struct raft *raft, struct peer *peer)
{
    catchup_abandon(peer);
    for (struct catchup **at = &raft->catchups; *at != NULL;) {
        struct catchup *catchup = *at;
        if (catchup->node != peer->node || catchup->running) {
            at = &catchup->next;
            continue;
        }
        *at = catchup->next;
        history_release(&catchup->read);
        free(catchup);
    }
}

bool catchup_busy(const struct raft *raft)
{
    bool busy = false;
    for (const struct catchup *at = raft->catchups; at != NULL; at = at->next)
        busy |= at->running;
    return busy;
}

void catchup_release(struct raft *raft)
{
    while (raft->catchups != NULL) {
        struct catchup *catchup = raft->catchups;
        raft->catchups = catchup->next;
        history_release(&catchup->read);
        free(catchup);
    }
}

static struct catchup *idle_catchup(struct raft *raft, uint32_t node)
{
    for (struct catchup *at = raft->catchups; at != NULL; at = at->next) {
        if (at->node == node && !at->running)
            return at;
    }
    struct catchup *catchup = calloc(1, sizeof *catchup);
    ASSERT(catchup != NULL);
    history_init(&catchup->read, &(struct format_salt){.cluster_id = raft->config.wal.cluster_id,
                                                       .bucket = raft->config.wal.bucket});
    catchup->raft = raft;
    catchup->node = node;
    catchup->next = raft->catchups;
    raft->catchups = catchup;
    return catchup;
}

static void on_read(struct job *job)
{
    struct catchup *catchup = (struct catchup *)job;
    struct raft *raft = catchup->raft;
    struct peer *peer = raft_peer(raft, catchup->node);
    struct history_read *read = &catchup->read;
    catchup->running = false;
    if (peer != NULL && peer->catchup == catchup) { /* else it was abandoned */
        const uint64_t used_ns = env_cpu_ns(raft->env);
        peer->catchup = NULL;
        peer->probing = true; /* until it is answered, or lost */
        peer->sent_ns = raft->env->ops->now_ns(raft->env);
        if (read->err == ERR_OK && still_holds(raft, read))
            send_stretch(raft, peer, read);
        else if (read->err == ERR_CORRUPT || read->err == ERR_IO)
            raft->callbacks.damaged(raft->callbacks.ctx, read->damaged_segment);
        else if (read->err != ERR_OK && read->err != ERR_NOTFOUND)
            log_warn(raft->env->log, "catchup.read_failed", "node=%u idx=%" PRIu64 " error=%s",
                     peer->node, read->from_idx, err_name(read->err));
        charge(catchup, peer, job->cpu_ns + env_cpu_ns(raft->env) - used_ns);
    }
    buf_release(&read->entries);
}

static bool keeps_to_budget(const struct raft *raft, const struct peer *peer, uint64_t now)
{
    uint32_t intact = members_self_is_voter(raft);
    for (uint32_t i = 0; i < raft->peer_count; i++)
        intact += members_is_live(raft, &raft->peers[i], now) && !raft->peers[i].needs_repair &&
                  raft->peers[i].health == HEALTH_WHOLE;
    return is_limited(raft, peer) && intact >= raft->wanted.count;
}

/* The time that the read took counts toward the pause behind it. */
static void charge(struct catchup *catchup, const struct peer *peer, uint64_t cpu_ns)
{
    struct raft *raft = catchup->raft;
    const struct history_read *read = &catchup->read;
    const uint64_t now = raft->env->ops->now_ns(raft->env);
    if (!is_limited(raft, peer))
        return;
    const uint64_t pause_ns = read->entries.len * NS_PER_S / raft->wanted.bytes_per_s;
    raft->copy_due_ns = max_u64(raft->copy_due_ns + pause_ns, now);
    chase_on_step(&catchup->chase, read->count, read->to_idx);
    const struct budget_step step = {.kind = BACKGROUND_COPY,
                                     .began_ns = catchup->began_ns,
                                     .cpu_ns = cpu_ns * COPY_COST_TIMES,
                                     .own_due_ns = raft->copy_due_ns,
                                     .behind = catchup->chase.behind};
    if (keeps_to_budget(raft, peer, now))
        raft->copy_due_ns = budget_charge(&raft->env->core.budget, step);
}

/* What was read may have been cut since, while this replica didn't lead. */
static bool still_holds(struct raft *raft, const struct history_read *read)
{
    uint64_t term, chain;
    if (read->last_idx <= wal_commit_idx(raft->log))
        return true;
    return wal_point(raft->log, read->last_idx, &term, &chain) && chain == read->last_chain;
}

static void send_stretch(struct raft *raft, struct peer *peer, const struct history_read *read)
{
    struct msg_entries m = {.prev_idx = read->from_idx - 1,
                            .prev_term = read->prev_term,
                            .prev_chain = read->prev_chain,
                            .probe = ++peer->probe,
                            .count = peer->doubted ? 0 : read->count,
                            .entries = peer->doubted ? (struct span){0} : buf_span(&read->entries)};
    struct buf *packed = &raft->raw;
    int room = LZ4_compressBound((int)m.entries.len);
    packed->len = 0;
    if (m.entries.len >= COMPRESS_BYTES_MIN) {
        int len = LZ4_compress_default((const char *)m.entries.ptr,
                                       (char *)buf_reserve(packed, (size_t)room),
                                       (int)m.entries.len, room);
        if (len > 0 && (size_t)len < m.entries.len) {
            m.raw_bytes = m.entries.len;
            m.entries = span_of(packed->ptr, (size_t)len);
        }
    }
    raft_send_entries(raft, peer, &m);
}

_Static_assert(offsetof(struct catchup, read) == 0 && offsetof(struct history_read, job) == 0,
               "a job is its catchup");

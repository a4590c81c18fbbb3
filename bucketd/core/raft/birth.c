/* Keeps replicas from mixing two logs of one bucket that were bootstrapped independently. A log's
 * *birth* is its bootstrap id: the hash chain at LOG_BEGUN_IDX, the entry with which its first
 * leader began. That entry names the disks, so the id is different each time. 0 means unknown.
 *
 * A log has *grown* if this replica or a voter is outside the bucket's initial nodes. If all
 * initial nodes lose their disks, and hear of no other node, they bootstrap the bucket anew, in a
 * higher term. But in a cluster that has scaled out, other nodes may have the real log. So a
 * replica takes no message from a *rival*: a replica of another birth, where at least one of the
 * two logs has grown.
 *
 * A log that has grown goes on. One that hasn't stops serving and voting (`anew`) as soon as a
 * rival's heartbeat shows a committed birth. Both may have acknowledged events, so neither is
 * quarantined: the operator decides.
 *
 * Where neither log has grown, the majority's is the right one. That is decided elsewhere
 * (members_disown), where the minority's replicas stop until their logs can be quarantined. */
#include "bucketd/core/log/history.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/raft/internal.h"

#include <stdlib.h>

static struct lsn find_committed(const struct raft *raft);
static bool is_rival(const struct raft *raft, uint64_t birth, uint64_t grown);
static void on_rival_tick(struct raft *raft, struct peer *peer, const struct msg_tick *tick);
static void stand_still(struct raft *raft, uint32_t rival);

void birth_read(struct raft *raft)
{
    if (wal_commit_idx(raft->log) < LOG_BEGUN_IDX)
        return;
    struct format_salt salt = wal_salt(&raft->config.wal, 0);
    struct history_read read;
    history_init(&read, &salt);
    read.config = &raft->config.wal;
    read.durable = find_committed(raft);
    read.from_idx = read.to_idx = LOG_BEGUN_IDX;
    history_work(&read.job, raft->env->disk);
    if (read.err == ERR_OK && read.last_idx == LOG_BEGUN_IDX)
        raft->birth = read.last_chain;
    history_release(&read);
}

/* Returns the end of the first batch whose header says that LOG_BEGUN_IDX is committed, or else the
 * log's durable end. No later truncation concerns that entry, so a start needn't read the whole
 * first segment. */
static struct lsn find_committed(const struct raft *raft)
{
    struct format_salt salt = wal_salt(&raft->config.wal, 0);
    struct lsn end = wal_durable(raft->log);
    struct wal_reader reader;
    struct wal_front front;
    struct buf what = {0};
    uint64_t *next_seq = NULL;
    char path[48];
    wal_data_path(0, false, path);
    if (wal_reader_open(&reader, raft->env->disk, path) != ERR_OK)
        return end;
    if (wal_front_read(&reader, &salt, NULL, &front, &next_seq, &what) == ERR_OK) {
        struct batch_mark mark = {0};
        const uint8_t *bytes;
        uint64_t offset = front.header.data_start;
        while (mark.commit_hint < LOG_BEGUN_IDX && offset < wal_durable_end(raft->log, 0) &&
               wal_reader_get(&reader, offset, BATCH_MARK_BYTES, &bytes) == ERR_OK &&
               batch_read_mark(wal_salt_base(&salt), offset, bytes, &mark))
            offset += mark.bytes;
        if (mark.commit_hint >= LOG_BEGUN_IDX && offset <= wal_durable_end(raft->log, 0))
            end = (struct lsn){.segment = 0, .offset = offset};
    }
    free(next_seq);
    buf_release(&what);
    wal_reader_close(&reader);
    return end;
}

/* Any `rival` but RIVAL_NONE shuts the peer out, until it sends a tick that isn't a rival's.
 * RIVAL_EQUAL means that both logs have grown. */
bool birth_admit(struct raft *raft, struct peer *peer, const struct msg *msg)
{
    if (msg->tag == TAG_entries && is_rival(raft, msg->u.entries.birth, msg->u.entries.grown))
        return false;
    if (msg->tag == TAG_tick && is_rival(raft, msg->u.tick.birth, msg->u.tick.grown))
        on_rival_tick(raft, peer, &msg->u.tick);
    else if (msg->tag == TAG_tick)
        peer->rival = RIVAL_NONE;
    return peer->rival == RIVAL_NONE && !raft->anew;
}

static bool is_rival(const struct raft *raft, uint64_t birth, uint64_t grown)
{
    return birth != raft->birth && birth != 0 && raft->birth != 0 &&
           (grown != 0 || raft_has_grown(raft));
}

static void on_rival_tick(struct raft *raft, struct peer *peer, const struct msg_tick *tick)
{
    enum rivalry before = peer->rival;
    peer->tick_ns = raft->env->ops->now_ns(raft->env); /* A rival stays a peer, and gets ticks. */
    peer->heard_ns = 0;
    peer->rival = RIVAL_ANEW;
    if (tick->commit_idx < LOG_BEGUN_IDX || raft->anew)
        return;
    if (!raft_has_grown(raft)) {
        stand_still(raft, peer->node);
    } else if (tick->grown != 0) {
        peer->rival = RIVAL_EQUAL;
        if (before != RIVAL_EQUAL)
            log_error(raft->env->log, "log.two_births",
                      "node=%u effect=\"that node has another log of this bucket; both are kept\" "
                      "help=\"see `sierradb cluster status`\"",
                      peer->node);
    } else if (!tick->leads && tick->health != HEALTH_WHOLE && tick->term > wal_term(raft->log)) {
        /* The rival has stopped. Nodes look for the leader of the highest term that they have heard
         * of, so this replica adopts the rival's term. */
        (void)!raft_adopt_term(raft, tick->term);
    }
}

static void stand_still(struct raft *raft, uint32_t rival)
{
    log_error(raft->env->log, "log.founded_anew",
              "what=\"node %u has the log that this bucket had before\" effect=\"no votes, no "
              "appends, no reads here\" help=\"stop this node, move buckets/%05u out of its data "
              "directory, and start it again\"",
              rival, raft->config.wal.bucket);
    raft_become_follower(raft, 0);
    /* The log isn't the group's (`foreign`), and so takes no entries (`damaged`). */
    raft->anew = raft->foreign = raft->damaged = true;
    raft->next_tick_ns = raft->env->ops->now_ns(raft->env);
}

enum rivalry birth_rivalry(const struct raft *raft)
{
    uint64_t now = raft->env->ops->now_ns(raft->env);
    for (uint32_t i = 0; i < raft->peer_count && !raft->anew; i++) {
        const struct peer *peer = &raft->peers[i];
        if (peer->rival == RIVAL_EQUAL &&
            now - peer->tick_ns < SILENT_TIMEOUTS * raft->config.election_timeout_ns)
            return RIVAL_EQUAL;
    }
    return raft->anew ? RIVAL_ANEW : RIVAL_NONE;
}

/* The fixture of Raft's unit tests: one real replica, node 0, that has only Raft and its log on a
 * disk in memory. This file plays its environment, its bucket and its peers, in virtual time and
 * without randomness, so that tests can check single messages and exact times.
 *
 * The replica gets a *turn* (an event-loop iteration) after each input, and at the time that it
 * asks for. After each turn, its messages are counted and kept by the peer that they go to. A peer
 * does nothing by itself, except that one that `is_up` sends its heartbeat (*tick*) at each
 * multiple of TICK. The bucket's callbacks mostly just count. The script_begin functions set up a
 * new log, a bootstrapped one, a follower, or a leader. */
#include "tests/unit/bucketd/scripted_raft.h"

struct script script;

/* --- the environment and the bucket --- */

static uint64_t now_ns(struct env *)
{
    return script.now_ns;
}

/* DISK(0) is node 0's disk id, which it draws at random. It is also a multiple of the range of the
 * election timer's jitter, so that jitter is exactly `jitter_ns`. */
static void random_bytes(struct env *, void *to, size_t len)
{
    ck_assert_uint_eq(len, sizeof(uint64_t));
    store_u64(to, DISK(0) + script.jitter_ns);
}

static struct buf *outbox(struct env *, uint32_t node)
{
    ck_assert(node > 0 && node < SCRIPT_NODES);
    return script.peers[node].is_unlinked ? NULL : &script.peers[node].outbox;
}

static void on_log(void *ctx, enum log_level level, const char *line)
{
    (void)ctx, (void)level;
    buf_append_span(&script.logged, span_str(line));
}

static bool has_room(void *ctx)
{
    return !((struct script *)ctx)->lacks_room;
}

static bool is_read(void *)
{
    return false;
}

static bool needs_repair(void *ctx)
{
    return ((struct script *)ctx)->needs_repair;
}

static void on_appended(void *ctx, const struct wal_entry *)
{
    ((struct script *)ctx)->appended++;
}

static void on_cut(void *ctx, uint64_t from_idx)
{
    ((struct script *)ctx)->cut_idx = from_idx;
}

static void on_committed(void *, uint64_t idx)
{
    ck_assert_uint_gt(idx, wal_commit_idx(script.wal));
    wal_commit(script.wal, idx);
}

static void on_resumed(void *ctx)
{
    ((struct script *)ctx)->resumed++;
}

static void on_deposed(void *)
{
    ck_assert(!raft_leads(script.raft));
    script.deposed++;
}

static void on_damaged(void *ctx, uint64_t)
{
    ((struct script *)ctx)->damaged++;
}

static void on_dismissed(void *ctx, const char *why)
{
    ck_assert_ptr_nonnull(why);
    ((struct script *)ctx)->dismissed++;
}

static void on_released(void *ctx)
{
    ((struct script *)ctx)->released++;
}

static void on_recovered(void *ctx, const struct wal_entry *entry)
{
    raft_on_recovered(((struct script *)ctx)->raft, entry);
}

static void on_recovered_cut(void *ctx, uint64_t from_idx)
{
    raft_on_recovered_cut(((struct script *)ctx)->raft, from_idx);
}

static void on_durable(void *ctx, uint64_t last_idx, struct lsn at, struct span written)
{
    (void)ctx, (void)last_idx, (void)at, (void)written;
    if (!raft_is_alone(script.raft))
        raft_on_durable(script.raft);
}

/* --- starting and stopping --- */

static void kill_replica(void)
{
    env_detach(&script.mem->env);
    if (script.raft != NULL)
        raft_free(script.raft);
    wal_free(script.wal);
    ck_assert_int_eq(script.mem->files_open, 0);
    mem_disk_kill(script.mem);
}

static void end_script(void)
{
    if (script.mem == NULL)
        return;
    kill_replica();
    mem_disk_free(script.mem);
    for (uint32_t node = 0; node < SCRIPT_NODES; node++)
        buf_release(&script.peers[node].outbox);
    buf_release(&script.logged);
    script = (struct script){0};
}

TCase *script_case(const char *name)
{
    TCase *tcase = tcase_create(name);
    tcase_set_timeout(tcase, 120);
    tcase_add_checked_fixture(tcase, NULL, end_script);
    return tcase;
}

/* Kills the replica, and starts it on the same disk as a new process, with a higher `boot`. */
void script_restart(void)
{
    const struct wal_callbacks of_log = {.ctx = &script,
                                         .on_entry = on_recovered,
                                         .on_cut = on_recovered_cut,
                                         .on_durable = on_durable};
    const struct raft_callbacks of_raft = {.ctx = &script,
                                           .has_room = has_room,
                                           .appended = on_appended,
                                           .cut = on_cut,
                                           .committed = on_committed,
                                           .resumed = on_resumed,
                                           .deposed = on_deposed,
                                           .damaged = on_damaged,
                                           .is_read = is_read,
                                           .needs_repair = needs_repair,
                                           .dismissed = on_dismissed,
                                           .released = on_released};
    struct wal_recovery recovery;
    kill_replica();
    script.config.boot++;
    script.wal = wal_new(&script.config.wal, &script.mem->env, &of_log);
    script.raft = raft_new(&script.config, &script.mem->env, script.wal, &of_raft);
    ck_assert_int_eq(wal_open(script.wal, &recovery), ERR_OK);
    script.mem->reads = (struct mem_reads){0};
    raft_open(script.raft, script.is_damaged);
    script_turn();
}

/* Begins with an empty disk. Node 0 is the oldest (`age`), and each peer's process has `boot` 5. */
void script_begin_new(uint32_t voters)
{
    end_script();
    script.config = (struct raft_config){.wal = {.bucket_count = 1,
                                                 .partition_count = 1,
                                                 .segment_bytes = 32U << 10,
                                                 .replicas = {0, 1, 2, 3, 4},
                                                 .replica_count = voters},
                                         .age = 10,
                                         .tick_ns = TICK,
                                         .election_timeout_ns = TIMEOUT,
                                         .stale_after_ns = STALE_AFTER,
                                         .large_entry_bytes = LARGE_ENTRY};
    script.now_ns = 300 * TIMEOUT;
    script.mem = mem_disk_new();
    script.ops = *script.mem->env.ops;
    script.ops.now_ns = now_ns;
    script.ops.random = random_bytes;
    script.ops.peer = outbox;
    script.mem->env.ops = &script.ops;
    script.mem->log.sink = on_log;
    for (uint32_t node = 1; node < SCRIPT_NODES; node++)
        script.peers[node].says =
            (struct msg_tick){.boot = 5, .age = 10 + node, .disk_id = DISK(node), .last_idx = 1};
    script_restart();
}

/* Adds what a first leader would: entry 2 (LOG_BEGUN_IDX) of term 1, the configuration that names
 * each voter's disk. The peers claim long logs, so that no leader seems to lack committed
 * entries. */
void script_begin(uint32_t voters)
{
    script_begin_new(voters);
    struct wal_voters named = *wal_voters(script.wal);
    for (uint32_t node = 0; node < voters; node++) {
        named.list[node].disk_id = DISK(node);
        script.peers[node].says.last_idx = 1000;
    }
    wal_append_vote(script.wal, 1, 0);
    wal_commit(script.wal, wal_append_config(script.wal, &named));
    script.begun = (struct wal_point){LOG_BEGUN_IDX, 1, wal_last_chain(script.wal)};
    script_sync();
    script_restart();
}

void script_begin_following(uint32_t voters)
{
    script_begin(voters);
    for (uint32_t node = 1; node < voters; node++)
        script.peers[node].is_up = true;
    script.peers[1].says.term = 2;
    script.peers[1].says.leads = true;
    script_pass(TIMEOUT);
    /* raft_leader returns a node's number + 1. */
    ck_assert_uint_eq(raft_leader(script.raft), 1 + 1);
}

void script_begin_leading(uint32_t voters)
{
    script_begin(voters);
    for (uint32_t node = 1; node < voters; node++)
        script.peers[node].is_up = true;
    script_elect();
    for (uint32_t node = 1; node < voters; node++)
        script_ack(node, 3);
    script_pass(TICK);
    /* A leader is `settled` once an entry of its term is committed. */
    ck_assert(script_state().settled);
}

/* The two phases are the pre-vote and the vote. */
void script_elect(void)
{
    script_await(&script.peers[1].vote_reqs);
    for (int phase = 0; phase < 2; phase++) {
        for (uint32_t node = 1; node < SCRIPT_NODES; node++) {
            if (script.peers[node].is_up)
                script_grant(node);
        }
        script_sync();
    }
    ck_assert(raft_leads(script.raft));
}

/* The log learns of a full disk only from a failed write, so this fails that of an empty batch (a
 * *witness*). */
void script_set_full(bool is_full)
{
    if (is_full) {
        script.mem->fail_at = script.mem->ops + 1;
        script.mem->fail_with = ERR_FULL;
        ck_assert(wal_flush_witness(script.wal));
    } else {
        wal_retry_space(script.wal);
    }
    script_sync();
    ck_assert(script_state().full == is_full);
}

/* --- time --- */

static void deliver(struct script_peer *peer, const struct msg *msg)
{
    switch ((int)msg->tag) {
    case TAG_tick:
        peer->ticks++;
        peer->tick = msg->u.tick;
        break;
    case TAG_vote_req:
        peer->vote_reqs++;
        peer->vote_req = msg->u.vote_req;
        break;
    case TAG_vote_reply:
        peer->vote_replies++;
        peer->vote_reply = msg->u.vote_reply;
        break;
    case TAG_entries:
        peer->appends++;
        peer->append = msg->u.entries;
        peer->probe = peer->append.probe != 0 ? peer->append.probe : peer->probe;
        break;
    case TAG_entries_ack:
        peer->acks++;
        peer->refusals += !msg->u.entries_ack.ok;
        peer->ack = msg->u.entries_ack;
        break;
    default:
        ck_assert_int_eq(msg->tag, TAG_transfer);
        peer->transfers++;
        peer->transfer = msg->u.transfer;
    }
}

void script_turn(void)
{
    const uint64_t now = script.now_ns;
    if (raft_is_alone(script.raft))
        return;
    for (unsigned turns = 0; turns == 0 || script.wanted_ns <= now; turns++) {
        ck_assert_msg(turns < 5, "the replica spins");
        script.wanted_ns = raft_end_turn(script.raft, now, raft_turn(script.raft, now));
    }
    for (struct script_peer *peer = script.peers; peer < script.peers + SCRIPT_NODES; peer++) {
        for (struct span rest = buf_span(&peer->outbox); rest.len > 0;) {
            struct msg msg;
            ck_assert_int_eq(msg_unpack(&rest, &msg), ERR_OK);
            deliver(peer, &msg);
        }
        peer->outbox.len = 0;
    }
}

void script_sync(void)
{
    unsigned jobs = 0;
    for (wal_flush(script.wal); mem_disk_run_job(script.mem, 0); wal_flush(script.wal)) {
        ck_assert_msg(jobs++ < 100, "the jobs never end");
        script_turn();
    }
}

/* Moves the clock to the next heartbeat, the time that the replica wants, or end_ns, whichever is
 * first, and does what is due then. */
static void advance(uint64_t end_ns)
{
    script_sync();
    script.now_ns = min_u64(min_u64(script.wanted_ns, end_ns), (script.now_ns / TICK + 1) * TICK);
    for (uint32_t node = 1; node < SCRIPT_NODES; node++) {
        if (script.peers[node].is_up && script.now_ns % TICK == 0)
            script_tick(node);
    }
    if (script.now_ns >= script.wanted_ns)
        script_turn();
    script_sync();
}

void script_pass(uint64_t ns)
{
    for (const uint64_t end_ns = script.now_ns + ns; script.now_ns < end_ns;)
        advance(end_ns);
}

uint64_t script_await(const unsigned *counter)
{
    const uint64_t start_ns = script.now_ns, end_ns = start_ns + 70 * TIMEOUT;
    const unsigned before = *counter;
    while (*counter == before && script.now_ns < end_ns)
        advance(end_ns);
    return *counter == before ? UINT64_MAX : script.now_ns - start_ns;
}

/* --- inputs --- */

void script_receive(uint32_t node, const struct msg *msg)
{
    if (raft_admit(script.raft, node, msg))
        raft_on_message(script.raft, node, msg);
    script_turn();
}

/* Sends the peer's heartbeat. Unless the peer is deaf, it echoes the replica's last one, and adopts
 * a higher term from it. */
void script_tick(uint32_t node)
{
    struct script_peer *peer = &script.peers[node];
    peer->says.number++;
    if (!peer->is_deaf) {
        peer->says.echo_boot = peer->tick.boot;
        peer->says.echo_number = peer->tick.number;
        peer->says.leads &= peer->tick.term <= peer->says.term;
        peer->says.term = max_u64(peer->says.term, peer->tick.term);
    }
    script_receive(node, &(struct msg){.tag = TAG_tick, .u.tick = peer->says});
}

void script_grant(uint32_t node)
{
    const struct msg_vote_req *req = &script.peers[node].vote_req;
    RECEIVE(node, vote_reply, .term = req->term, .pre = req->pre, .granted = true,
            .own_term = wal_term(script.wal), .disk_id = script.peers[node].says.disk_id,
            .round = req->round);
}

/* The acknowledgement repeats the number of the last *probe*, an append by which the leader finds
 * where the peer's log ends. */
void script_ack(uint32_t node, uint64_t idx)
{
    RECEIVE(node, entries_ack, .term = wal_term(script.wal), .ok = true, .match_idx = idx,
            .last_idx = idx, .disk_id = script.peers[node].says.disk_id,
            .probe = script.peers[node].probe);
}

/* Sends entries as node 1. `terms` is that node's log, with a digit for each entry from 3 on. The
 * entries up to prev_idx are built only to get the hash chain there. */
void script_replicate(const char *terms, struct msg_entries m)
{
    struct wal_point point = script.begun, prev = point;
    struct batch batch = {0};
    struct buf entries = {0};
    for (; point.idx < m.prev_idx + m.count; terms++) {
        struct wal_state state = {.term = (uint64_t)(*terms - '0')};
        struct wal_record record;
        wal_state_set_point(&state, &point);
        batch_add_short(&batch, 0, &state, ENTRY_GROUP, span_str("changes"), &record);
        point = (struct wal_point){record.entry.idx, record.entry.term, record.entry.chain};
        if (point.idx <= m.prev_idx) {
            prev = point;
        } else {
            buf_append(&entries, &record.entry, sizeof record.entry);
            buf_append_span(&entries, record.bytes);
        }
    }
    m.term = script.peers[1].says.term;
    m.prev_term = prev.term;
    m.prev_chain = prev.chain;
    m.entries = buf_span(&entries);
    script_receive(1, &(struct msg){.tag = TAG_entries, .u.entries = m});
    buf_release(&batch.bytes);
    buf_release(&entries);
}

/* Appends an entry of this size. A change of consumer groups serves as one, since Raft doesn't look
 * inside. */
void script_append(size_t bytes)
{
    struct buf changes = {0};
    buf_append_zeros(&changes, bytes);
    for (int tries = 0; wal_fits(script.wal, WAL_GROUP_BOUND + bytes, ROOM_MUST) != ERR_OK;
         tries++) {
        ck_assert_int_lt(tries, 5);
        script_sync();
    }
    wal_append_group(script.wal, buf_span(&changes));
    buf_release(&changes);
    script_turn();
}

/* Sets the target placement, with a digit for each node. */
void script_want(const char *nodes, struct msg_wanted m)
{
    struct buf list = {0};
    for (; *nodes != '\0'; nodes++)
        rec_pack_wanted_node(&list, &(struct rec_wanted_node){.node = (uint64_t)(*nodes - '0')});
    m.nodes = buf_span(&list);
    raft_on_wanted(script.raft, &m);
    buf_release(&list);
    script_turn();
}

/* --- results --- */

struct replica_state script_state(void)
{
    struct replica_state state;
    raft_get_state(script.raft, &state);
    return state;
}

const char *script_voters(void)
{
    static char digits[REPLICAS_MAX + 1];
    const struct wal_voters *voters = wal_voters(script.wal);
    size_t len = 0;
    for (uint32_t node = 0; node < 10; node++) {
        for (uint32_t i = 0; i < voters->count; i++) {
            if (voters->list[i].node == node)
                digits[len++] = (char)('0' + node);
        }
    }
    digits[len] = '\0';
    return digits;
}

unsigned script_count_logged(const char *text)
{
    unsigned count = 0;
    for (size_t at = 0; at + strlen(text) <= script.logged.len; at++)
        count += memcmp(script.logged.ptr + at, text, strlen(text)) == 0;
    return count;
}

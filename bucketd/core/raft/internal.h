/* What the files of raft/ share.
 *
 *   raft.c      life; messages in, timers
 *   peers.c     which nodes are wanted, and which ones this replica talks to
 *   birth.c     logs of different births
 *   changes.c   the leader: changes of the voters
 *   ticks.c     who lives, who leads, whether a quorum hears this replica
 *   election.c  pre-vote, votes, transfer of leadership
 *   follow.c    the follower: what is accepted, cut, acknowledged
 *   roles.c     terms and roles
 *   lead.c      the leader: what is sent to whom, what is committed
 *   rounds.c    the leader: when the next batch of entries is sent and synced
 *   catchup.c   the leader: older entries, from the files
 *   pair.c      two voters, of which one has lost its log
 *   members.c   voters and their disks; who is heard; a copy that goes
 *   state.c     what all of them ask
 *
 * Each calls only those below it. */
#pragma once

#include "bucketd/core/raft/raft.h"

enum progress {
    PROGRESS_PROBE,   /* one message at a time, until the logs' meeting point is found */
    PROGRESS_STREAM,  /* from memory, several messages in flight */
    PROGRESS_CATCHUP, /* from the files, in jobs */
};

/* Entries messages that a peer hasn't acknowledged. */
#define FLIGHTS_MAX 64u
struct entries_flight {
    uint64_t last_idx;
    uint32_t bytes;
};

/* An entry, as the log's comparison knows it. */
struct log_point {
    uint64_t idx, term, chain;
};

/* Entries of the leader that wait in memory until the log has prepared more space. They aren't
 * dropped, because sending them again may take long on a slow link. */
struct parked {
    uint64_t term, prev_idx, count; /* of another term: void */
    uint64_t probe;                 /* the leader's last one since */
    struct buf bytes;
};

/* After so many election timeouts of silence, no old message of a process can still arrive. */
#define SILENT_TIMEOUTS 4

/* Where the copies belong. No safety rests on it: it may be old, and differ between replicas. */
struct wanted {
    uint32_t nodes[REPLICAS_MAX]; /* the first one should lead */
    uint32_t count;
    bool told;            /* by netd; until then the settings name the nodes, and no copy goes */
    bool waits;           /* replicas without a vote get nothing from the files now */
    uint64_t bytes_per_s; /* that they get from there together; 0: no limit */
};

/* So many of the last ticks have their send times remembered. */
#define TICKS_REMEMBERED 256u

/* What a disk has surely held: so many entries in that term, and so many that were committed. */
struct disk_witness {
    uint64_t term, idx, commit_idx;
    uint64_t tick; /* our last one when it told so */
};

/* Another replica. */
struct peer {
    uint32_t node;

    /* What its ticks say; boot 0: none heard since this process started. */
    uint64_t boot, age, tick_number;
    uint64_t heard_ns, up_since_ns; /* of this boot of it; up: since its last outage */
    uint64_t tick_ns;               /* when the last tick came, however it went on */
    uint32_t outages;               /* its recent restarts, and silences of an election timeout */
    uint64_t probation_until_ns;    /* until then, being the preferred leader doesn't count */
    uint64_t disk_id, last_idx, commit_idx, term;
    enum log_health health;
    struct disk_witness told, told_before; /* of this disk: by all its processes, by older ones */
    uint64_t told_boot;                    /* the newest of these processes */
    bool old_copy;                         /* it has come back with less */
    bool confirmed; /* it has echoed a tick of this process: what it says is newer than this boot */
    bool is_fresh;  /* it doesn't lead, and its term is still the one that its process began with */
    uint64_t echoed;        /* the highest of our ticks that it has echoed */
    uint64_t echoed_ns;     /* when that one was sent */
    uint64_t unwanted_tick; /* the last one that told it that it isn't wanted */
    bool owes_tick;         /* it asked for an echo */
    bool full;              /* its disk has no room for more entries */
    bool slow;              /* its disk */
    bool needs_repair;      /* so it refuses a transfer of leadership */
    enum rivalry rival;     /* its log is of another birth: nothing above is of that log */

    bool granted; /* the vote of the round at hand */

    /* The leader's view of its log. */
    enum progress progress;
    uint64_t next, match;
    uint64_t match_disk_id; /* that `match` was acknowledged on */
    uint64_t goal_idx;      /* without a vote: it is to catch up with this entry ... */
    uint64_t goal_ns;       /* ... which was the last committed one then ... */
    uint64_t goal_disk_id;  /* ... on this disk; 0: no goal yet */
    uint64_t told_commit;   /* commit_idx in the last message to it */
    bool read;              /* clients read there, or follow events */
    uint64_t sent_ns;       /* when something was last sent or acknowledged */
    bool probing;           /* PROBE and CATCHUP: the one message is on its way ... */
    uint64_t probe;         /* ... with this number, which its acknowledgement repeats */
    bool doubted;           /* no answer came in time: what was sent is lost, or still on its way */
    uint32_t doublings;     /* of the time to wait for an answer */
    uint64_t large_idx;     /* the last large entry that was sent, 0: none ... */
    uint64_t large_ns;      /* ... and when that was first done */
    struct log_point before; /* what the last message stood behind */
    struct entries_flight flights[FLIGHTS_MAX];
    uint32_t flights_head, flights_len;
    uint64_t flight_bytes;
    uint64_t streamed_bytes;        /* sent since it last dropped entries */
    uint64_t streamed_bytes_before; /* sent between its last two drops; 0: it has dropped none */
    struct catchup *catchup; /* a job reads for it */
};

enum election_phase { ELECTION_NONE, ELECTION_PREVOTE, ELECTION_VOTE };

/* A vote's answer that waits until the vote is durable. */
struct pending_grant {
    bool waits, granted;
    uint32_t node;
    uint64_t term, round, batch;
};

/* A refusal of entries that waits until the term is durable. */
struct pending_refusal {
    bool waits;
    uint32_t node;
    uint64_t conflict_idx, conflict_term;
    uint64_t probe; /* of the entries that are refused */
};

/* The state of a role is begun with one assignment, and void in all others. What outlives roles is
 * in struct raft itself. */

/* Following, from the begin of a term. */
struct following {
    uint64_t verified_idx; /* proven equal to the log of this term's leader */
    uint64_t told_idx;     /* committed, as this term's leader has told */
    uint64_t floor_idx;    /* committed before this term, or this start: every leader has it */
    /* How far this replica is: the oldest statement of a settled leader that isn't reached yet. */
    uint64_t statement_idx, statement_ns; /* ns 0: none open */
    bool has_said_read; /* in its last acknowledgement, so the leader tells commits at once */
};

/* What a follower has to tell its leader. */
struct owed {
    bool ack;
    struct pending_refusal refusal;
    uint64_t probe; /* the leader's last one */
};

/* Standing for election. */
struct standing {
    enum election_phase phase;
    bool by_transfer;
    bool asked;        /* ELECTION_VOTE: the requests have left ... */
    uint64_t asked_ns; /* ... then */
};

enum round_state {
    ROUND_ENDED,  /* The newest round is committed, or there has been none. */
    ROUND_PAUSES, /* The newest round is committed, and later entries wait out a pause. */
    ROUND_RUNS,
};

/* See rounds.c. */
struct rounds {
    enum round_state state;
    /* The newest round has the entries after before_idx, up to end_idx. */
    uint64_t before_idx, end_idx;
    uint64_t began_ns;
    uint64_t pause_end_ns;        /* A round with too few writers has no pause, and 0 here. */
    uint64_t gathered_bytes;      /* The entries after the newest round have this size. */
    uint64_t timed_idx, timed_ns; /* The time of this round is being taken, unless idx is 0. */
    uint64_t least_ns, usual_ns;  /* The least and usual commit latency of rounds; 0 at first. */
};

/* Leading, in one term. */
struct leading {
    uint64_t begun_idx;   /* the first entry of the term; 0: it isn't in the log yet */
    uint64_t since_ns;    /* when the term began for it ... */
    uint64_t since_tick;  /* ... and the last tick before */
    uint32_t transfer_to; /* node + 1; 0: no transfer under way */
    uint64_t transfer_ask_ns; /* when the successor is next told to stand */
    uint64_t transfer_deadline_ns, transfer_next_ns;
    struct rounds rounds;
    uint64_t stored_bytes; /* of the entries that were added since the last turn */
    bool has_yielded;      /* the last turn sent heartbeats instead of entries */
};

/* Proofs that this replica leads: a quorum has echoed a tick. There is one proof at a time.
 * Requests that come meanwhile share the next one, because a tick that was sent before a request
 * proves nothing for it. */
struct proofs {
    uint64_t begun, done; /* their numbers */
    uint64_t tick;        /* the one of `begun`: echoes of this tick or a later one */
    bool wanted;          /* one more, when `begun` is done */
};

struct raft {
    struct raft_config config;
    struct raft_callbacks callbacks;
    struct env *env;
    struct wal *log;

    enum replica_role role;
    uint32_t leader; /* node + 1; 0: none known in this term */
    struct wanted wanted;
    struct peer peers[ENV_PEERS_MAX];
    uint32_t peer_count;
    struct recent *recent; /* NULL: alone */
    bool damaged;          /* nothing is appended to the log */
    bool stopping;         /* it doesn't stand for election */
    bool slow, overdue;    /* its disk: raft_on_disk */
    bool read_hangs;       /* likewise */
    bool lacks_cpu;        /* raft_on_cpu */

    /* Ticks. */
    uint64_t tick_number, next_tick_ns;
    uint64_t ticked_ns, tick_rounds; /* when the last were sent that were due, and how many */
    uint64_t moved_ns;               /* when log, term, role or peers last changed */
    uint64_t moved_idx, moved_commit_idx, moved_term;
    enum replica_role moved_role;
    uint64_t tick_sent_ns[TICKS_REMEMBERED]; /* of the last ones, by number */
    uint64_t started_ns;
    uint64_t wanted_ns;  /* when the next turn was due at the latest */
    uint64_t late_ns;    /* the delay of recent turns, which a leader adds to its timeout */
    uint64_t late_at_ns; /* when the last late turn began */
    bool ask;            /* the next tick leaves this turn and asks for echoes */
    struct proofs proofs;

    struct following following;
    struct owed owed;
    struct standing standing;
    struct leading leading;

    /* Elections. */
    uint64_t election_ns; /* when to stand, unless a leader is heard before */
    uint64_t round;
    uint64_t vote_batch;      /* durable: the own vote, or the term */
    uint32_t gave_way;        /* election timeouts that a fuller replica was left to lead */
    uint64_t leader_heard_ns; /* 0: none, or it is known to be gone */
    bool is_cold_start;       /* all voters have restarted, so no earlier leader is left */
    struct pending_grant grant;

    /* Following. */
    uint64_t group_idx; /* committed by the group, as far as a leader has told */
    struct parked parked;
    bool dropped;   /* entries had no room since the last ack */
    bool starved;   /* the leader was told so, and waits until it hears that there is room */
    struct buf raw; /* entries that came compressed */

    /* A copy that goes (members.c). */
    bool leaving;                     /* it isn't wanted */
    const char *gives_up;             /* why its log can't be kept; NULL: it can */
    bool foreign;                     /* it isn't the group's */
    uint64_t opened_term, opened_idx; /* what the disk held when this process began */

    /* Its birth (birth.c). */
    uint64_t birth; /* 0: that entry isn't committed, or is damaged */
    bool anew;      /* others have the log that the bucket had before: this one stands still */

    /* Leading. */
    uint32_t peer_turn;     /* counts those that were looked at */
    uint64_t yield_next_ns; /* full, slow, unwanted: not before then the next try to hand over */
    uint64_t copy_due_ns;   /* the speed limit: not before this time the next read for a newcomer */
    struct catchup *catchups; /* running, or kept for the places they have found */

    /* How far this replica is (follow.c): when the last statement that is reached was made. */
    uint64_t level_ns;  /* 0: never in this boot */
    uint64_t quorum_ns; /* when a quorum was in sight */
};

/* --- state.c --- */
/* The term is durable: messages may name it. */
bool raft_term_durable(const struct raft *raft);
struct peer *raft_peer(struct raft *raft, uint32_t node);
bool raft_wants(const struct raft *raft, uint32_t node);
struct buf *raft_outbox(struct raft *raft, uint32_t node);
/* This copy, or a voter of its log, isn't on one of the bucket's first holders. */
bool raft_has_grown(const struct raft *raft);
/* All entries up to this idx are committed. */
void raft_commit(struct raft *raft, uint64_t idx);
/* Packs entries for a peer behind the entry of prev_idx. raw_bytes: they are one lz4 block. */
void raft_send_entries(struct raft *raft, struct peer *peer, const struct msg_entries *entries);
/* The entries that were appended since the last call go to the window of newest ones. */
void raft_remember(struct raft *raft);

/* --- roles.c --- */
/* Adopts a higher term, as a follower without a leader. False: the log takes no record now, and the
 * message that brought the term is dropped. */
[[nodiscard]] bool raft_adopt_term(struct raft *raft, uint64_t term);
void raft_become_follower(struct raft *raft, uint32_t leader);
void raft_become_leader(struct raft *raft);
/* Leading: writes the entry of this term that commits the older ones with it, as soon as the log
 * takes it. */
void raft_begin_term(struct raft *raft);
/* A term begins: nothing is known yet of what its leader has. */
void raft_begin_following(struct raft *raft);
/* Draws the next time to stand: at once or after the timeout, by rank. */
void raft_reset_timer(struct raft *raft, bool at_once);

/* --- peers.c --- */
/* Voters and wanted nodes become peers. Others are forgotten when they have been silent for long.
 */
void peers_update(struct raft *raft, uint64_t now);

/* --- birth.c --- */
/* At the start: from the log's first segment. */
void birth_read(struct raft *raft);
/* False: the message is to be dropped. */
bool birth_admit(struct raft *raft, struct peer *peer, const struct msg *msg);
enum rivalry birth_rivalry(const struct raft *raft);

/* --- changes.c --- */
/* Leading: one step from the voters toward the wanted nodes, when one is due. */
void changes_turn(struct raft *raft, uint64_t now);

/* --- election.c --- */
uint64_t election_turn(struct raft *raft, uint64_t now);
void election_on_vote_req(struct raft *raft, uint32_t node, const struct msg_vote_req *req);
void election_on_vote_reply(struct raft *raft, uint32_t node, const struct msg_vote_reply *reply);
void election_on_transfer(struct raft *raft, uint32_t node, const struct msg_transfer *m);
/* Sets the sender's probation. `peer` must still have what its previous tick said. */
void election_on_tick(const struct raft *raft, struct peer *peer, const struct msg_tick *tick,
                      uint64_t now);
void election_on_durable(struct raft *raft);
/* Leading on a node that is to lose its copy: hands over to a wanted one, if one is ready. */
void election_leave(struct raft *raft, uint64_t now);
/* The leader's part in a transfer: when it must be sent, given up, or begun for the balance's sake.
 */
uint64_t election_transfer_turn(struct raft *raft, uint64_t now);

/* --- ticks.c --- */
void ticks_on_tick(struct raft *raft, uint32_t node, const struct msg_tick *tick);
uint64_t ticks_turn(struct raft *raft, uint64_t now);

/* --- lead.c --- */
void lead_begin(struct raft *raft);
void lead_end(struct raft *raft);
/* Sends what is to be sent; returns the next wanted time. */
uint64_t lead_turn(struct raft *raft, uint64_t now);
void lead_on_ack(struct raft *raft, uint32_t node, const struct msg_entries_ack *ack);
void lead_advance_commit(struct raft *raft);
/* It has begun again: nothing is known of its log. */
void lead_forget_peer(struct peer *peer);
/* A wanted replica without a vote is heard, and lacks more than is in memory. */
bool lead_feeds(const struct raft *raft);

/* --- rounds.c --- */
/* Begins a round if one is due. Only entries up to rounds.end_idx may be sent and flushed. Returns
 * the next wanted time. */
uint64_t rounds_turn(struct raft *raft, uint64_t now);

/* --- catchup.c --- */
/* When the next read for this peer may start: voters never wait. UINT64_MAX: not until other nodes
 * are wanted, or it is this bucket's turn. */
uint64_t catchup_due(const struct raft *raft, const struct peer *peer);
/* Whether a learner lacks so much that the speed limit applies. It then gets entries from the
 * files, even if they are in memory. */
bool catchup_has_backlog(const struct raft *raft, const struct peer *peer);
/* Reads entries from peer->next on from the files and sends them when they are there. */
void catchup_start(struct raft *raft, struct peer *peer);
/* What its running job brings isn't wanted any more. */
void catchup_abandon(struct peer *peer);
/* The peer goes: frees what is kept for it. */
void catchup_forget(struct raft *raft, struct peer *peer);
bool catchup_busy(const struct raft *raft);
void catchup_release(struct raft *raft);

/* --- follow.c --- */
void follow_on_entries(struct raft *raft, uint32_t node, const struct msg_entries *m);
void follow_turn(struct raft *raft);
/* The leader has committed so far; what is verified of it is committed here. */
void follow_commit(struct raft *raft, uint64_t commit_idx);
/* A settled leader of this term had committed so far at that time or later. */
void follow_note_statement(struct raft *raft, uint64_t commit_idx, uint64_t at_ns);

/* --- pair.c --- */
/* The other one of two voters, if it has surely lost its log; else NULL. */
const struct peer *pair_lost_partner(const struct raft *raft);
/* Before a third voter is added to these two: a later leader can tell who wrote the CONFIG. */
void pair_put_writer_first(const struct raft *raft, struct wal_voters *voters);
/* Leading: members_sendable_idx, or less where the rules for two voters hold entries back. */
uint64_t pair_sendable_idx(const struct raft *raft, const struct peer *peer);
/* Leading: acknowledgements from this disk don't count, because no tick has named it yet. */
bool pair_ignores_disk(const struct raft *raft, const struct peer *peer, uint64_t disk_id);

/* --- members.c --- */
uint32_t members_quorum(const struct raft *raft);
/* This node on this disk is a voter of the configuration in force. */
bool members_is_voter(const struct raft *raft, uint32_t node, uint64_t disk_id);
bool members_self_is_voter(const struct raft *raft);
/* ... and there is no other one. */
/* Never HANDICAP_LOST_END, which only the repairer can tell from a corrupt end. */
enum handicap members_handicap(const struct raft *raft);
bool members_is_sole(const struct raft *raft);
/* The node's place in the configuration in force, on whatever disk; NULL: it has none. */
const struct wal_voter *members_find(const struct raft *raft, uint32_t node);
/* This replica may vote for a candidate that says this of its disk (0: for itself). */
bool members_may_vote(const struct raft *raft, uint64_t your_disk_id);
uint64_t members_disk_id(const struct raft *raft, uint32_t node);
/* What a leader's first entry must be: a CONFIG where disks aren't known yet (filled in), else a
 * NOOP (false). */
bool members_first_config(const struct raft *raft, struct wal_voters *ret_voters);
/* Leading: the last entry that the peer may be sent. */
uint64_t members_sendable_idx(const struct raft *raft, const struct peer *peer);
/* Heard within the election timeout. */
bool peer_is_alive(const struct raft *raft, const struct peer *peer, uint64_t now);
/* So, and a voter. */
bool members_is_live(const struct raft *raft, const struct peer *peer, uint64_t now);
/* Leading: Q voters, this one included, have echoed within the timeout. */
bool members_quorum_echoes(const struct raft *raft, uint64_t now);
/* Until when that is so, if nothing more is heard. */
uint64_t members_quorum_until(const struct raft *raft);
/* Q voters, this one included, are heard. */
bool members_quorum_heard(const struct raft *raft, uint64_t now);
/* What this replica tells the peer of the peer's log. */
enum log_verdict members_judge(const struct raft *raft, const struct peer *peer);
/* What a peer tells of this replica's log in a tick, knowing this process. True: this copy is let
 * go. */
bool members_on_verdict(struct raft *raft, const struct msg_tick *tick);
/* This log isn't the group's: no votes, no entries, no reads, until it may be set aside. */
void members_disown(struct raft *raft, const char *why);

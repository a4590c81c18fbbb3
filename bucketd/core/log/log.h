/* The log of a bucket: records in segment files (format.h), written in groups; recovery.
 *
 * Writing. Records are encoded into the open group; wal_flush hands the group to a job (one write,
 * one fdatasync) and opens the next group; only one flush is in flight. When its job is done, wal
 * calls on_durable. Space is preallocated and zeroed ahead by a job, and the next segment's file is
 * prepared ahead too, so that a full disk is met before a write needs the room: then wal_fits says
 * no, and nothing of the record has been encoded. File systems that copy on write need room all the
 * same: a flush that finds none is tried again until there is some, and wal_fits says no meanwhile.
 *
 * Any other error of a flush is final: env->fatal. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/log/format.h"
#include "common/histogram.h"
#include "common/limits.h"
#include "common/position.h"

struct wal;

/* A voter of the bucket's Raft group. A node that has lost its disk becomes a new voter, with the
 * next generation. disk_id 0: not known yet (idx 1 is made from settings). */
struct wal_voter {
    uint32_t node, generation;
    uint64_t disk_id;
};

struct wal_voters {
    uint32_t count;
    struct wal_voter list[REPLICAS_MAX];
};

struct wal_config {
    struct uuid cluster_id;
    uint32_t node, bucket, bucket_count, partition_count;
    uint64_t segment_bytes;
    bool compression;
    uint32_t replicas[REPLICAS_MAX]; /* of the settings; idx 1 is made from them */
    uint32_t replica_count;          /* 1: what is durable is committed */
    bool had_log;                    /* there was a log here once: its absence is a loss */
    /* The cluster's nodes may have changed: the log is one of several, whatever the settings say.
     * With had_log, a new one begins without entries. */
    bool listed;
};

/* There may be other replicas: durable isn't committed, and entries may be cut. */
static inline bool wal_config_replicated(const struct wal_config *config)
{
    return config->replica_count > 1 || config->listed;
}

/* A place in the log. */
struct lsn {
    uint64_t segment, offset;
};

/* What identifies an entry of the log; idx 0: the log's beginning. */
struct wal_point {
    uint64_t idx, term, chain;
};

/* How far the positions (common/position.h) have come behind an entry. They depend on the entries
 * alone, so all replicas agree, and a cut takes them back. All are 0 before the first position or
 * bound. */
struct wal_stamps {
    uint64_t reached; /* the position of the last event, at least POSITION_OLD_END */
    uint64_t high;    /* the highest position, also of a prepare, or bound */
    /* One more with each ENTRY_PREPARE, one less with each ENTRY_SETTLED: so every ENTRY_SETTLED
     * must have its prepare in the same log. */
    uint32_t open_prepares;
    uint32_t step; /* of the last ENTRY_STEP, whatever the positions are */
};

/* What an entry is. It travels between replicas as this and its records as they are stored. */
struct entry_head {
    uint32_t len; /* of this and the records */
    enum entry_kind kind;
    uint8_t reserved;
    uint16_t partition;
    uint32_t count; /* events */
    uint32_t step;  /* of an ENTRY_STEP; else 0 */
    uint64_t idx, term, chain;
    uint64_t first_seq;
};
_Static_assert(sizeof(struct entry_head) == 48, "fixed layout, without padding");

/* An entry that isn't committed yet, and where it stands. */
struct tail_entry {
    uint64_t idx, term, chain;
    struct lsn at; /* of its records */
    uint32_t len;
    enum entry_kind kind;
    uint32_t partition, count;
    uint64_t first_seq;
    struct wal_stamps stamps; /* behind it */
};

static inline struct entry_head wal_tail_head(const struct tail_entry *entry)
{
    return (struct entry_head){.len = (uint32_t)sizeof(struct entry_head) + entry->len,
                               .kind = entry->kind,
                               .partition = (uint16_t)entry->partition,
                               .count = entry->count,
                               .step = entry->kind == ENTRY_STEP ? entry->stamps.step : 0,
                               .idx = entry->idx,
                               .term = entry->term,
                               .chain = entry->chain,
                               .first_seq = entry->first_seq};
}

/* One event to be encoded. */
struct wal_event {
    struct uuid event_id;
    uint64_t version, timestamp_ms;
    uint64_t position; /* 0: none is stored */
    struct span stream, name, metadata, payload;
    struct span tags;       /* common/event_tags.h */
    struct span extensions; /* proto/extensions.h */
    struct span acks; /* a transaction's first event: what it acknowledges in consumer groups */
    /* Where its stream begins, before it and with it; both 0 unless it was ever trimmed. */
    uint64_t first_before, first;
    struct span deletes;    /* in `$deletions`: see deletion.h */
    uint64_t events_in_all; /* of a transaction over several keys, below 2^32; otherwise 0 */
};

/* An entry as recovery and verify show it; events are read with wal_entry_event. */
struct wal_entry {
    uint64_t segment;
    uint64_t offset; /* of its records */
    const struct entry_head *head;
    struct span bytes;   /* its records, as they are stored */
    uint64_t commit_idx; /* in a pass over a segment: entries up to here are known committed */
    uint64_t position;   /* in a pass over a segment: as in struct wal_record */
};

/* What a record says, or all records of a transaction together. */
struct wal_record {
    uint8_t kind; /* enum entry_kind, RECORD_VOTE or RECORD_CUT */
    struct span bytes;
    struct entry_head entry;  /* ENTRY_ */
    uint64_t position;        /* of a last event, or 0; of a prepare; ENTRY_BOUND: the bound */
    uint64_t term, voted_for; /* RECORD_VOTE; RECORD_CUT: by which term */
    uint64_t from_idx;        /* RECORD_CUT */
};

/* What a batch's mark says (format.h has its bytes). The log's state is that before the batch. */
struct batch_mark {
    uint64_t offset, bytes, number;
    struct wal_point before; /* the last entry */
    uint64_t term, voted_for, commit_hint;
    uint32_t entries; /* in the batch */
    bool others;      /* it also has votes or cuts */
    bool older;       /* its last entry is of a term before `term` */
};

/* A decoded event: views into the bytes it was decoded from, or into `scratch` where it was
 * compressed. */
struct event_view {
    struct uuid event_id, transaction_id;
    struct uuid partition_key; /* see stream_name_key */
    uint32_t partition, count; /* events in its transaction */
    uint64_t sequence, version, timestamp_ms;
    uint64_t position; /* 0: none is stored */
    struct span stream, name, metadata, payload;
    struct span tags;             /* never compressed, so event_read has them */
    struct span extensions;       /* nor these */
    uint64_t first_before, first; /* as in struct wal_event */
    struct span deletes;
    uint32_t events_in_all; /* as in struct wal_event */
    uint8_t more;           /* enum more_flag (event.h), without MORE_POSITION and MORE_PART */
};

struct wal_callbacks {
    void *ctx;
    /* Recovery: the newest segment begins behind this entry. May be NULL. */
    void (*on_begin)(void *ctx, uint64_t segment, const struct wal_point *before);
    /* Recovery: every entry of the newest segment in order. */
    void (*on_entry)(void *ctx, const struct wal_entry *entry);
    /* Recovery: entries >= from_idx that were delivered are dead. */
    void (*on_cut)(void *ctx, uint64_t from_idx);
    /* The group that contained entries up to last_idx is durable. `written`: its bytes, which lie
     * at `at` in the file; they are valid during this call, in which wal_flush starts nothing
     * (wal_flushing is still true). */
    void (*on_durable)(void *ctx, uint64_t last_idx, struct lsn at, struct span written);
    /* The group about to be encoded will open this new segment: the one before is complete (its
     * index can be written once the group is durable). Called before any record of the new segment
     * gets its position. */
    void (*on_roll)(void *ctx, uint64_t new_segment);
    /* Preparing space has ended, well or not: ask wal_fits again for what is waiting. */
    void (*on_space)(void *ctx);
    /* The disk has no room. True: some is being made, and wal_on_room_made will follow; records
     * wait until then. May be NULL. */
    bool (*make_room)(void *ctx);
    /* How much of what is kept in memory for the open segment is used up, in percent: from 100 on
     * the segment is full, too. NULL: only its size counts. */
    unsigned (*memory_used)(void *ctx);
};

struct wal *wal_new(const struct wal_config *config, struct env *env,
                    const struct wal_callbacks *callbacks);
void wal_free(struct wal *wal);

/* Creates the first segment or recovers. Recovery reads the newest segment and calls on_entry for
 * each of its entries. It cuts a torn tail, writes the last batch again, syncs it, and zeros the
 * space behind it. Where the disk has no room for that, the log can be read, and begins again
 * (env->fatal with ERR_OK) when it has. It never cuts rot: then the log is `damaged`, on_entry has
 * had what is whole before and behind the hole, and no records can be appended. The caller's next
 * step is a new term: wal_append_vote and wal_append_noop, as soon as wal_fits(WAL_TERM_BOUND)
 * allows (on a full disk not at once).
 *
 * Segments are numbered from 0. Older ones may be missing: a warning names them, and reading them
 * fails. Where the newest one is missing, or nothing tells how it begins, the log is `damaged` and
 * `lost_end`: no records can be appended, and its state is the last one that is known. Where it has
 * less than segments/newest knows of, the log is `damaged` and `is_cut_short`.
 *
 * Errors: ERR_CORRUPT (the directory belongs to another cluster, bucket or format; the log line
 * names it), ERR_FULL (first start), ERR_IO. */
struct wal_recovery {
    uint64_t segment; /* the newest; all from 0 on should exist */
    uint64_t unchecked; /* the segments below this one weren't looked at: see wal_count_segment */
    uint64_t data_start, data_end;
    uint64_t entries, events; /* in the newest segment */
    uint64_t torn_bytes;      /* cut */
    bool created;
    bool damaged;           /* rot in the newest segment: read what is whole, append nothing */
    uint64_t damage_offset; /* of the first damaged place ... */
    uint64_t damage_last;   /* ... and of the last */
    /* Entries that the damage hides: between the last committed one before it and the first
     * whole one behind all of it (or, where none is, the last idx that a later batch's marks tell
     * of; UINT64_MAX: nothing tells). Where entries can be cut, those above the commit hint may be
     * dead: on_cut has been told of them. Both 0: only records without entries are damaged. */
    uint64_t hole_first, hole_last;
    bool lost_end;     /* the newest segment is missing or has no beginning */
    bool is_cut_short; /* it has lost its last batches, and nothing tells how many */
};
enum err wal_open(struct wal *wal, struct wal_recovery *ret_recovery);
/* Records a clean stop, which proves to the next start where the log ends. It waits for the disk,
 * and does nothing while a job runs. The next flush takes the record back. */
void wal_record_stop(struct wal *wal);
/* Tells how far the log is durable, and returns that segment's open file. Returns NULL during a
 * change of segments, and if the log has lost its end. */
struct file *wal_newest_file(const struct wal *wal, struct end_record *ret_end);
/* The size of a segment's data.evts. Errors as of the disk. */
enum err wal_data_bytes(struct disk *disk, uint64_t segment, uint64_t *ret_bytes);
/* Takes its result, once for each segment: adds it to wal_disk_bytes, or logs a missing file. */
void wal_count_segment(struct wal *wal, uint64_t segment, enum err err, uint64_t bytes);

/* As it was given to wal_new. */
const struct wal_config *wal_settings(const struct wal *wal);
/* State that recovery found and appending moves (tail, durable or not). */
uint64_t wal_term(const struct wal *wal);
uint64_t wal_voted_for(const struct wal *wal); /* node + 1; 0: nobody */
uint64_t wal_last_idx(const struct wal *wal);
uint64_t wal_last_term(const struct wal *wal);
uint64_t wal_last_chain(const struct wal *wal);
/* See struct wal_stamps. */
uint64_t wal_reached(const struct wal *wal);
uint64_t wal_high(const struct wal *wal);
uint32_t wal_open_prepares(const struct wal *wal);
uint32_t wal_step(const struct wal *wal);
/* Entries up to here are durable: never more than last_idx; a cut takes it back. */
uint64_t wal_durable_idx(const struct wal *wal);
/* The number that the open group's batch will have, and that of the last durable one: what is
 * appended now (a vote) is durable when wal_durable_batch has reached today's wal_open_batch. */
uint64_t wal_open_batch(const struct wal *wal);
uint64_t wal_durable_batch(const struct wal *wal);
/* Chosen at random when the directory was created; in every segment's header. */
uint64_t wal_disk_id(const struct wal *wal);
uint64_t wal_new_disk_id(struct env *env);
/* Those of the last CONFIG in the log, committed or not. Valid until the next append, cut or
 * commit. */
const struct wal_voters *wal_voters(const struct wal *wal);
/* The idx of that CONFIG. */
uint64_t wal_config_idx(const struct wal *wal);

/* --- committed and not. With one replica what is durable is committed, and all this is moved by
 * the bucket all the same. After wal_open: the hint of the last batch, or (one replica) all. --- */
uint64_t wal_commit_idx(const struct wal *wal);
/* wal_reached behind that entry. It may be too low where damage hides entries. */
uint64_t wal_commit_reached(const struct wal *wal);
/* All stamps behind that entry, with the same caveat. */
struct wal_stamps wal_commit_stamps(const struct wal *wal);
/* Moves it up to idx <= last_idx; forgets the tail entries up to there, so look at them before.
 * Goes into the marks of the batches to come. */
void wal_commit(struct wal *wal, uint64_t idx);
/* commit_idx < idx <= last_idx, else NULL (also where damage hides the entry). Valid until the next
 * append, cut or commit. */
const struct tail_entry *wal_tail_entry(const struct wal *wal, uint64_t idx);
/* Term and chain of the entry commit_idx <= idx <= last_idx; false: not in that range, or hidden by
 * damage. */
bool wal_point(const struct wal *wal, uint64_t idx, uint64_t *ret_term, uint64_t *ret_chain);
uint64_t wal_segment(const struct wal *wal);       /* number of the one records go to now */
uint64_t wal_events_before(const struct wal *wal); /* stored in older segments */
uint64_t wal_disk_bytes(const struct wal *wal);
/* The same without the space that is prepared ahead. */
uint64_t wal_written_bytes(const struct wal *wal);
/* next_seq of a partition of this bucket (tail). */
uint64_t wal_next_seq(const struct wal *wal, uint32_t partition);
/* next_seq as the checkpoint of the newest segment has it. */
uint64_t wal_checkpoint_seq(const struct wal *wal, uint32_t partition);
/* The same for wal_reached. */
uint64_t wal_checkpoint_reached(const struct wal *wal);
/* The same for wal_open_prepares; only in recovery, from on_begin on. */
uint32_t wal_checkpoint_prepares(const struct wal *wal);

/* Largest encoded size of an entry (no compression). */
uint64_t wal_entry_bound(const struct wal_event *events, uint32_t count);
/* Largest entry that a segment of this configuration can hold. */
uint64_t wal_entry_max(const struct wal *wal);

/* For a vote and a noop together. */
#define WAL_TERM_BOUND 64u

/* Whether records of this bound (wal_entry_bound, <= wal_entry_max; with more than one replica
 * larger ones too: what another replica's configuration allows) can be encoded now. ERR_OK;
 * ERR_AGAIN: not now, but after the flush of the open group, the running flush, or the running
 * preparation of space (the caller keeps the request, calls wal_flush, and tries again after
 * on_durable or on_space); ERR_FULL: the disk has no room; ERR_CORRUPT: never, since
 * the log is damaged. (VOTE records are an exception where there are other replicas and the log's
 * last entry is known: a bound of WAL_TERM_BOUND with ROOM_MUST finds room behind the damage.)
 *
 * ERR_AGAIN is also the answer where the segment is full and entries in it aren't committed: a
 * segment is left only when all that it holds is committed or dead, so that a cut never reaches
 * into an older one (try again after wal_commit). ROOM_MUST (votes, cuts, entries of a new term:
 * what commits the tail) then makes the segment larger than configured instead. With one replica
 * nothing is ever cut, so a full segment is left at once. */
enum wal_room { ROOM_WAIT, ROOM_MUST };
enum err wal_fits(struct wal *wal, uint64_t bound, enum wal_room room);
/* As with ROOM_WAIT, and `spare` bytes behind them are left: for records that must not meet a full
 * disk. A quarter of a segment is left at most. */
enum err wal_fits_with_spare(struct wal *wal, uint64_t bound, uint64_t spare);

/* Encodes one transaction (after wal_fits said yes). partition_key: nil for the streams' own. Sets
 * first_seq by the partition's next_seq and moves it. positions[i] receives the offset of event i
 * in wal_segment(). Returns the idx. */
uint64_t wal_append_tx(struct wal *wal, uint32_t partition, const struct uuid *partition_key,
                       const struct uuid *transaction_id, const struct wal_event *events,
                       uint32_t count, uint32_t *ret_positions);
uint64_t wal_append_noop(struct wal *wal);
/* A GROUP entry, after wal_fits(WAL_GROUP_BOUND + changes.len). */
#define WAL_GROUP_BOUND (RECORD_HEAD_BOUND + 10u)
uint64_t wal_append_group(struct wal *wal, struct span changes);
/* A BOUND entry, after wal_fits(WAL_BOUND_BYTES_MAX). POSITION_OLD_END <= bound <= POSITION_MAX. */
#define WAL_BOUND_BYTES_MAX (WAL_GROUP_BOUND + sizeof(uint64_t))
uint64_t wal_append_bound(struct wal *wal, uint64_t bound);
/* Any entry but a transaction or a CONFIG, after wal_fits(WAL_GROUP_BOUND + body.len). body: what
 * stands behind its term (format.h), which must be valid. */
uint64_t wal_append_short(struct wal *wal, enum entry_kind kind, struct span body);
/* The records of a transaction as another bucket's log stores them, after wal_fits(records.len).
 * They get the next idx and this log's term. ERR_CORRUPT: they aren't whole. ERR_INVALID: they name
 * a term, or don't follow in a partition of this bucket. Then nothing was appended. */
enum err wal_append_records(struct wal *wal, struct span records);
/* A CONFIG entry: in force at once. */
#define WAL_CONFIG_BOUND                                                                           \
    (32u + sizeof(struct config_body) + REPLICAS_MAX * sizeof(struct config_voter))
uint64_t wal_append_config(struct wal *wal, const struct wal_voters *voters);
/* An entry of another replica's log, as it travels, with idx = last_idx + 1 and a term <= this
 * log's: the same bytes, with CRCs of the place where they stand here. ERR_CORRUPT:
 * it isn't whole (lengths, event structure), isn't the next one, or its chain doesn't follow from
 * this log's; ERR_INVALID: its first_seq isn't the partition's next. Then nothing was appended.
 * *ret_entry: where it stands now; valid until the next append. After wal_fits(bytes.len). */
enum err wal_append_entry(struct wal *wal, struct span bytes,
                          struct wal_entry *ret_entry);
/* Entries >= from_idx (> commit_idx) are dead: the log's state is that after from_idx - 1 again.
 * by_term <= this log's term. The caller has popped their events from the index. After
 * wal_fits(WAL_CUT_BOUND, ROOM_MUST). */
#define WAL_CUT_BOUND 64u
void wal_append_cut(struct wal *wal, uint64_t from_idx, uint64_t by_term);
/* The head (with the length) of the entry that the bytes begin with, as it travels. ERR_TRUNCATED:
 * they don't hold all of it; ERR_CORRUPT. */
enum err wal_peek_entry(struct span bytes, struct entry_head *ret_head);
/* A new term with a vote (voted_for = node + 1) or without one yet (0), or the vote of the current
 * term that has none yet; in the open group. */
void wal_append_vote(struct wal *wal, uint64_t term, uint64_t voted_for);

/* The newest segment counts as full from now on, unless it has no events at all, not even dead
 * or prepared ones.
 * Returns the first segment that won't have any of today's. */
uint64_t wal_leave(struct wal *wal);
/* In each turn: leaves it as soon as it may, also where no further record comes. */
void wal_go_on_leaving(struct wal *wal);
/* A sealed segment was written anew, and has another size. */
void wal_on_resized(struct wal *wal, uint64_t bytes_before, uint64_t bytes);

/* Something waits to be flushed. */
bool wal_pending(const struct wal *wal);
bool wal_flushing(const struct wal *wal);
/* In on_durable, which may be called later: when the disk had done its work. */
uint64_t wal_flush_ended_ns(const struct wal *wal);
/* In on_durable: when the disk was given that work. Time spent waiting for space is before it. */
uint64_t wal_flush_started_ns(const struct wal *wal);
/* For how long the disk has had the flush that is running; 0: none is. */
uint64_t wal_flush_waits_ns(const struct wal *wal, uint64_t now_ns);
/* Starts the flush of the open group if none is running and there is something to flush. */
void wal_flush(struct wal *wal);
/* Whether the next flushes should be done in the core's thread (struct job, brief). */
void wal_set_brief(struct wal *wal, bool brief);
/* The idle witness: an empty batch that says the last one was synced. True where one is due
 * (something was written since the last witness) and was started. */
bool wal_flush_witness(struct wal *wal);
/* Jobs in flight (flush, preallocation, preparation of the next segment). */
bool wal_busy(const struct wal *wal);
bool wal_disk_full(const struct wal *wal);
/* What was appended can't be written until there is room: only wal_retry_space goes on. */
bool wal_stuck(const struct wal *wal);
/* Tries again after ERR_FULL: call now and then (bucket_turn does so every 200 ms). */
void wal_retry_space(struct wal *wal);
void wal_on_room_made(struct wal *wal);

/* Bytes that are in the log but perhaps not yet in the file (open group, group in flight): empty
 * span where [offset, offset + len) of this segment isn't wholly among them. */
struct span wal_tail_bytes(const struct wal *wal, uint64_t segment, uint64_t offset, size_t len);
/* Where durable data of this segment ends (its whole data for a sealed one: UINT64_MAX). */
uint64_t wal_durable_end(const struct wal *wal, uint64_t segment);
/* The end of all that is durable. */
struct lsn wal_durable(const struct wal *wal);

/* --- decoding; pure --- */
/* Path of a segment's directory, "segments/0000000003"; returns text. */
const char *wal_segment_dir(uint64_t segment, char text[static 32]);
/* How long the record is that the bytes begin with, as it says itself; 0: none begins so. So many
 * of its bytes tell it, and each event has more. */
#define WAL_RECORD_BEGIN 9u
uint64_t wal_record_len(struct span bytes);
/* Decodes and verifies the event at this offset. ERR_CORRUPT. The view is into bytes, or into
 * scratch where it was compressed. scratch NULL: metadata and payload aren't wanted. */
enum err wal_decode_event(const struct format_salt *salt, uint64_t offset, struct span bytes,
                          struct buf *scratch, struct event_view *ret_event);
/* Iterates over the events of an entry, whose CRCs have been checked: *at starts at 0. ERR_NOTFOUND
 * at the end (at once for other kinds). scratch NULL: metadata and payload aren't wanted.
 * *ret_position: offset of the event in its segment. */
enum err wal_entry_event(const struct wal_entry *entry, uint64_t *at, struct buf *scratch,
                         struct event_view *ret_event, uint32_t *ret_position);
/* What stands behind the term of an entry that isn't a transaction. */
struct span wal_entry_body(const struct wal_entry *entry);
/* What an entry, whose CRCs have been checked, changes in consumer groups; mostly nothing. */
struct span wal_entry_changes(const struct wal_entry *entry);
/* The parts of a CONFIG entry's record; ret_voters: struct config_voter[]. */
[[nodiscard]] bool wal_config_read(struct span record, struct config_body *ret_body,
                     struct span *ret_voters);

static inline struct wal_stamps wal_checkpoint_stamps(const struct checkpoint *checkpoint)
{
    return (struct wal_stamps){.reached = checkpoint->high != 0 ? checkpoint->reached : 0,
                               .high = checkpoint->high,
                               .open_prepares = checkpoint->open_prepares,
                               .step = checkpoint->step};
}

/* --- whole segments, for rebuild, verify and dump --- */
enum wal_problem { WAL_TORN = 1, WAL_ROT };
/* The problems of a newest segment that has lost its end. */
#define WAL_END_CUT       "the log's end is lost: the file is cut short"
#define WAL_END_UNREACHED "the log's end is lost: the file has less than segments/newest records"
#define WAL_END_UNKNOWN                                                                            \
    "the log's end is lost: segments/newest is missing, and the file may lack writes"
/* The end records of segments/newest. One that is missing or corrupt is all zeros. */
struct wal_ends {
    struct end_record by[END_WRITERS];
    bool is_missing;             /* the whole file is missing, corrupt or long outdated */
    struct erased_header erased; /* that of segments/erased, which is read only then */
};
struct wal_scan {
    void *ctx;
    void (*on_batch)(void *ctx, const struct batch_mark *mark); /* may be NULL */
    void (*on_record)(void *ctx, uint64_t offset,
                      const struct wal_record *record);         /* may be NULL */
    void (*on_entry)(void *ctx, const struct wal_entry *entry); /* may be NULL */
    /* entries >= from_idx that were shown are dead; may be NULL */
    void (*on_cut)(void *ctx, uint64_t from_idx);
    void (*on_problem)(void *ctx, enum wal_problem, uint64_t offset,
                       const char *what); /* may be NULL */
    /* Whose log it is: then the segment before tells what a damaged front doesn't. May be NULL. */
    const struct wal_config *config;
    /* Given for the log's newest segment: a lost end is then WAL_ROT. Otherwise NULL. */
    const struct wal_ends *ends;
};
struct wal_scan_result {
    struct segment_header header;
    struct checkpoint checkpoint;
    bool sealed;
    struct segment_footer footer;                /* where sealed */
    uint64_t data_end, batches, entries, events; /* entries and events that live */
    uint64_t last_idx, last_term, last_chain;
    struct wal_stamps stamps; /* at the end */
    uint64_t config_idx;      /* in force at the end */
    struct wal_voters voters;
    uint64_t problems;
};
/* What segments/newest says. ERR_NOTFOUND; ERR_CORRUPT: both copies are damaged. */
enum err wal_newest_read(struct disk *disk, const struct format_salt *salt,
                         struct newest_record *ret_record);
/* The same, unless the file is missing, corrupt or long outdated, and other files show that a
 * segment followed the last one. The record then names that lost segment, and *ret_is_inferred is
 * set. Not for a backup, which has no segments/newest and seals its last segment. */
enum err wal_newest_find(struct disk *disk, const struct format_salt *salt,
                         struct newest_record *ret_record, bool *ret_is_inferred);
/* The salt is that of the newest segment. Beside a running node, read the records before the
 * segment is opened. The only error is ERR_IO. */
enum err wal_ends_read(struct disk *disk, const struct format_salt *salt,
                       struct wal_ends *ret_ends);
/* Where a partition stood when a segment began, from the first copy of its checkpoint. Only these
 * few bytes are read and their CRC isn't checked: good for a guess that something else proves. */
enum err wal_peek_next_seq(struct disk *disk, uint64_t segment, uint32_t partition,
                           uint32_t bucket_count, uint64_t *ret_next_seq);
/* The same for the chain. */
enum err wal_peek_chain(struct disk *disk, uint64_t segment, uint64_t *ret_chain);
/* What wal_last_idx and wal_reached were when a segment began. */
struct wal_start {
    uint64_t last_idx, reached;
};
/* Reads that from an intact copy of the segment's checkpoint. ERR_NOTFOUND, ERR_CORRUPT, ERR_IO. */
enum err wal_read_start(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct wal_start *ret_start);
/* The header of the salt's segment. ERR_NOTFOUND, ERR_CORRUPT, ERR_IO. */
enum err wal_header_peek(struct disk *disk, const struct format_salt *salt,
                         struct segment_header *ret_header);
/* Reads one data.evts whole in bounded pieces, checks every CRC, idx, chain and sequence,
 * decompresses every event. */
enum err wal_scan_segment(struct disk *disk, uint64_t segment, const struct format_salt *salt,
                          const struct wal_scan *scan,
                          struct wal_scan_result *ret_result);

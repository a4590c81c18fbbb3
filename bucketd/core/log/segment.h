/* A segment's file, as one reads and writes it without a running log: its front and its end
 * (front.c), the pass over its batches (scan.c), how it begins where its front is damaged
 * (start.c), and segments/newest (newest.c). Repair, history and the log itself are made of these.
 */
#pragma once

#include "bucketd/core/log/batch.h"

/* However small segments are configured: so much data fits in one. */
#define WAL_DATA_BYTES_MIN 4096u
#define WAL_READ_BYTES     (1u << 20)
#define WAL_STEP_MIN       (64ull << 10)

/* --- names and sizes (front.c) --- */

/* data.evts, or data.new while the segment is prepared. */
void wal_data_path(uint64_t segment, bool is_new, char text[static 48]);
struct format_salt wal_salt(const struct wal_config *config, uint64_t segment);
/* Where the first batch of a segment begins. */
uint64_t wal_data_start(uint32_t slots);
/* Appends the numbers of the segments' directories, as uint64_t and ascending. */
enum err wal_segments_list(struct disk *disk, struct buf *numbers);
/* How much space is allocated at a time, and kept ahead of the last batch. */
uint64_t wal_space_step(uint64_t segment_bytes);
/* Where batches and reserve must end in a segment. */
uint64_t wal_limit(const struct wal_config *config, uint64_t data_start);

/* --- what a cut takes back (tail.c) --- */

struct wal_config_at {
    uint64_t idx;
    struct wal_voters voters;
};

/* The entries above commit_idx, and the configurations: the one in force at commit_idx, then those
 * above it. Zeroed is valid to release; wal_undo_begin before anything else. */
struct wal_undo {
    uint64_t commit_idx, commit_term, commit_chain;
    bool commit_known; /* term and chain are: not where damage hides that entry */
    /* Behind the last committed entry that damage doesn't hide. */
    struct wal_stamps commit_stamps;
    struct tail_entry *ring; /* entry idx is at idx & (cap - 1) */
    uint64_t first;          /* listed are first .. first + count - 1 */
    uint64_t count, cap;
    struct wal_config_at *configs;
    uint32_t configs_len, configs_cap;
};
/* Nothing is uncommitted at this state. */
void wal_undo_begin(struct wal_undo *undo, const struct wal_state *state,
                    const struct wal_config_at *config);
void wal_undo_release(struct wal_undo *undo);
/* Where the list isn't empty the entry follows its last one. `stamps`: behind it. */
void wal_undo_push(struct wal_undo *undo, const struct entry_head *head, struct lsn at, size_t len,
                   struct wal_stamps stamps);
void wal_undo_config(struct wal_undo *undo, uint64_t idx, const struct wal_voters *voters);
const struct tail_entry *wal_undo_find(const struct wal_undo *undo, uint64_t idx);
bool wal_undo_point(const struct wal_undo *undo, uint64_t idx, uint64_t *ret_term,
                    uint64_t *ret_chain);
void wal_undo_commit(struct wal_undo *undo, uint64_t idx);
const struct wal_config_at *wal_undo_in_force(const struct wal_undo *undo);
/* Takes the entries >= from_idx (> commit_idx) from the list and from the state's sequences,
 * events, stamps and last_*; false: the entry before from_idx isn't known, and last_term and
 * last_chain are not right. */
struct wal_undone {
    uint64_t entries, events;
};
bool wal_undo_cut(struct wal_undo *undo, uint64_t from_idx, uint32_t bucket_count,
                  struct wal_state *state, struct wal_undone *ret_undone);

/* --- the front and the end of a segment (front.c) --- */

/* A file read through a window. */
struct wal_reader {
    struct disk *disk;
    struct file *file;
    uint64_t size;
    struct buf window;
    uint64_t start; /* offset of the window's first byte */
    uint64_t ahead; /* the least that is read at a time; at first WAL_READ_BYTES */
};
enum err wal_reader_open(struct wal_reader *reader, struct disk *disk, const char *path);
void wal_reader_close(struct wal_reader *reader);
/* *ret_bytes stays valid until the next call; aligned as `offset` is. ERR_TRUNCATED: the file ends
 * before. */
enum err wal_reader_get(struct wal_reader *reader, uint64_t offset, size_t len,
                        const uint8_t **ret_bytes);

/* Header and checkpoint and, where there is one, the footer. */
struct wal_front {
    struct segment_header header;
    bool header_bad; /* damaged; then `header` is made from the salt and the counts given */
    struct checkpoint checkpoint;
    bool checkpoint_bad[2]; /* its copies */
    bool sealed;
    struct segment_footer footer;
};
/* Reads it all. `expected` (may be NULL: whatever the header says, if it is of the salt's bucket)
 * also stands in for a header that is damaged. *ret_next_seq: malloc'ed, by slot. ERR_CORRUPT, with
 * text in `what`: the header is whole but says something else than expected; it is damaged and
 * nothing was expected; both copies of the checkpoint are bad. */
enum err wal_front_read(struct wal_reader *reader, const struct format_salt *salt,
                        const struct segment_header *expected, struct wal_front *ret,
                        uint64_t **ret_next_seq, struct buf *what);
/* It is this bucket's segment, but its front doesn't tell how it begins. */
static inline bool wal_front_unknown(const struct wal_front *front)
{
    return front->checkpoint_bad[0] && front->checkpoint_bad[1];
}
enum err wal_footer_read(struct wal_reader *reader, uint32_t base,
                         struct wal_front *front);
/* The same for a footer that begins at `where`, whatever follows it. */
enum err wal_footer_read_at(struct wal_reader *reader, uint32_t base, uint64_t where,
                            struct wal_front *front);

/* What a header of this configuration looks like, without its CRC. */
struct segment_header wal_header_make(const struct wal_config *config, uint64_t segment,
                                      uint64_t disk_id);
/* The checkpoint of a state, without CRC; its partitions' states are behind it on the disk. */
struct checkpoint wal_checkpoint_of(const struct wal_config *config, uint64_t disk_id,
                                    const struct wal_state *state,
                                    const struct wal_config_at *in_force);
/* One copy as it is on the disk, without CRC. */
void wal_checkpoint_pack(const struct wal_config *config, const struct checkpoint *checkpoint,
                         const uint64_t *next_seq, struct buf *out);
/* Both of these steps. */
void wal_checkpoint_render(const struct wal_config *config, uint64_t disk_id,
                           const struct wal_state *state, const struct wal_config_at *in_force,
                           struct buf *out);
/* Not synced. */
enum err wal_header_write(struct disk *disk, struct file *file, uint32_t base,
                          struct segment_header *header);
enum err wal_checkpoint_write(struct disk *disk, struct file *file, uint32_t base, unsigned copy,
                              struct buf *checkpoint);
/* Writes header and both copies; not synced. */
enum err wal_front_write(struct disk *disk, struct file *file, uint32_t base,
                         struct segment_header *header, struct buf *checkpoint);
/* Writes it, and cuts the file behind it, durably. A power cut may leave that cut half done, so the
 * footer is synced first: it then shows that the missing space held nothing. */
enum err wal_footer_write(struct disk *disk, struct file *file, uint32_t base,
                          struct segment_footer *footer);
/* Gives data.new its name, durably. */
enum err wal_publish(struct disk *disk, uint64_t segment);
/* A whole file beside the log: it has its name only when all of it is synced. The name itself is
 * durable after a sync of the directory. */
enum err wal_file_write(struct disk *disk, const char *dir, const char *name,
                        struct span bytes);
/* Removes a directory with its files; of_log: a whole log, with the directories in it. */
enum err wal_dir_remove(struct disk *disk, const char *path, bool of_log);

/* --- segments/newest (newest.c); log.h has the functions that read it --- */

/* Notes which segment is the newest: durable afterwards. The salt's segment doesn't matter. */
enum err wal_newest_write(struct disk *disk, const struct format_salt *salt, uint64_t segment,
                          uint64_t disk_id);
/* The same for a running log, which keeps the end records. `end` becomes that of END_BY_FLUSH. */
enum err wal_newest_write_with_end(struct disk *disk, const struct format_salt *salt,
                                   const struct end_record *end);
/* Records that the log has lost its end in end.segment, since a start may remove the files that
 * have shown it. A full disk is no error. */
enum err wal_newest_write_loss(struct disk *disk, const struct format_salt *salt,
                               struct end_record end);
/* Replaces one end record. Does nothing if the file is missing. */
enum err wal_end_write(struct disk *disk, const struct format_salt *salt, enum end_writer writer,
                       const struct end_record *end, bool syncs);
/* The highest bounds that the records have for the file with this header; 0 where they have none.
 */
struct end_record wal_end_expected(const struct wal_ends *ends,
                                   const struct segment_header *header);
/* Before a new log begins. Durable with the next sync of the directory. */
enum err wal_newest_forget(struct disk *disk);

/* --- the pass over a segment's batches (scan.c) --- */

/* What a pass knows of the partitions' next sequences, state.next_seq. */
enum pass_sequences {
    SEQUENCES_EXACT,
    SEQUENCES_AT_LEAST, /* damaged batches may have held events */
    SEQUENCES_UNKNOWN,  /* a CUT behind damage may also have taken events back */
};

/* In: the first group of fields. */
struct wal_pass {
    struct wal_reader *reader;
    struct format_salt salt;
    uint32_t bucket_count, partition_count;
    const struct wal_config *config; /* whose log it is; NULL: not known */
    const struct wal_scan *scan;
    bool deep;     /* every event and the chain too */
    bool complete; /* nothing can be torn: sealed, or another segment follows */
    uint64_t data_start;
    uint64_t data_limit;                 /* where the footer begins, or the file ends */
    const struct segment_footer *footer; /* NULL: it isn't sealed */
    struct segment_header header;
    struct end_record expected; /* by scan->ends */
    bool is_unrecorded;         /* scan->ends->is_missing */
    struct wal_state state;     /* at data_start; moved along */
    struct wal_undo undo;       /* entries above the highest commit hint */

    uint32_t base;
    uint64_t data_end;
    uint64_t batches, entries, events, first_idx; /* entries that live */
    uint64_t last_offset, last_bytes;             /* the last batch */
    uint64_t torn_bytes;
    uint64_t write_at;                             /* behind data_end and all that isn't zero */
    uint64_t problems, rots, rot_offset, rot_last; /* first and last rot */
    bool behind_damage;                            /* the batch before this one is damaged */
    const char *shortfall;                         /* a WAL_END_ text if the log's end is lost */
    enum pass_sequences sequences;
    /* The entries that damage hides; 0: none. hole_last UINT64_MAX: nobody tells where the log
     * ends.
     */
    uint64_t hole_first, hole_last;
    struct buf scratch;
};
/* Sets the pass to the front's data and state (but for next_seq). */
void wal_pass_begin(struct wal_pass *pass, const struct wal_front *front);
enum err wal_pass_run(struct wal_pass *pass);
void wal_pass_release(struct wal_pass *pass);
/* Counts a problem and tells pass->scan of it. */
void wal_pass_problem(struct wal_pass *pass, enum wal_problem kind, uint64_t offset,
                      const char *what);

/* --- how a segment begins (start.c) --- */

/* Like wal_front_read; where both copies of the checkpoint are damaged, the state at the end of the
 * segment before replaces them. ERR_CORRUPT and wal_front_unknown: that one isn't whole either. */
enum err wal_front_find(struct wal_reader *reader, const struct wal_config *config,
                        uint64_t segment, struct wal_front *ret, uint64_t **ret_next_seq,
                        struct buf *what);
/* Opens a segment and prepares a deep pass over it; `complete` is for the caller to set. After
 * ERR_OK wal_pass_close must follow. ERR_NOTFOUND; errors of wal_front_find. */
enum err wal_pass_open(struct wal_pass *pass, struct wal_reader *reader, struct disk *disk,
                       const struct wal_config *config, uint64_t segment,
                       const struct wal_scan *scan, struct wal_front *ret_front);
void wal_pass_close(struct wal_pass *pass);
/* The state at the end of the segment before this one; segment 0 begins with nothing. *ret_state
 * owns next_seq. ERR_CORRUPT: it isn't whole, or missing. */
enum err wal_start_read(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct wal_state *ret_state, struct wal_config_at *ret_config);

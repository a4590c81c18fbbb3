/* meta.json: what can't change after a data directory was created, which buckets have had a log in
 * it, the list of nodes, and the state of a split. */
#pragma once

#include <jansson.h>

#include "common/roster.h"
#include "proto/messages.h"
#include "supervisor/node/split_rules.h"

struct meta {
    const char *dir;
    json_t *json; /* the file's content */
    struct uuid cluster_id;
    uint32_t format; /* the highest that may be in the directory, as the file says it */
    uint32_t bucket_count, partition_count, node_count, node_index, replication_factor;
    struct roster roster; /* empty: the cluster is as it was born */
    uint64_t directory;   /* this one's number, if the node has joined; else 0 */
    uint64_t generation;  /* common/generation.h */
    bool is_unborn;       /* the file isn't written yet: see empty_node.c */
    bool listed;          /* the file has a list */
    bool unsaved;         /* something has changed since it was written */
    bool is_superseded;   /* the file has switched, and meta_save leaves it so */
    struct split_state split;
    /* The plan in `split` and the one on the disk, each as one split_plan; empty: none. */
    struct buf packed_plan, saved_plan;
};

/* Returns the unborn description of a store with these settings, which meta_save writes. */
struct meta *meta_new(const struct config *config);
/* Reads the file, and compares it with the configuration, which must outlive *ret_meta. It writes
 * nothing and needs no lock. An unset bucket.count is taken from the file, and so is one that a
 * split has outgrown. With a list of nodes, so are the other unset keys. ERR_NOTFOUND: the
 * directory is empty. ERR_CONFIG: the two contradict each other; *error names both. ERR_CORRUPT:
 * the file can't be read, or is missing where there is data. */
enum err meta_open_existing(struct config *config, struct meta **ret_meta,
                            struct buf *error);
/* Creates the file of a node that the cluster has taken in. meta_open_existing follows. */
enum err meta_create_joined(const struct config *config, uint64_t directory,
                            const struct msg_join_reply *reply, struct buf *error);
/* Reads and checks the file; `dir` must outlive *ret_meta. ERR_NOTFOUND: there is none. ERR_CONFIG:
 * of another format. ERR_CORRUPT, or ERR_IO for a lack of descriptors: *error says more. */
enum err meta_read(const char *dir, struct meta **ret_meta, struct buf *error);
void meta_close(struct meta *meta);

/* This bucket's log has begun here (log_begun in proto/messages.def): if its directory is empty
 * now, the log was lost. */
bool meta_had_log(const struct meta *meta, uint32_t bucket);
/* The same for any list of buckets in the file. */
bool meta_list_has(const json_t *logs, uint32_t bucket);
/* Any bucket's log has begun. */
bool meta_had_logs(const struct meta *meta);
void meta_add_log(struct meta *meta, uint32_t bucket);
/* The bucket's copy has moved away. */
void meta_drop_log(struct meta *meta, uint32_t bucket);
/* meta->roster has changed; it may be empty again. */
void meta_on_roster(struct meta *meta);
/* The store has at least this format (common/data_format.h) after the next meta_save. */
void meta_raise_format(struct meta *meta, uint64_t format);
/* False: the node has joined, and hasn't learned its cluster's yet. */
bool meta_has_generation(const struct meta *meta);
void meta_set_generation(struct meta *meta, uint64_t generation);
/* Makes the file of a restored single node that of the node which the configuration describes. In a
 * cluster of a later generation it gets a list of nodes, so that no bucket begins a new log. */
void meta_make_member(struct meta *meta, const struct config *config);
/* Creates such a file in `dir` for a node that has nothing of this peer's store yet. It gets a
 * list also if the peer has one. */
enum err meta_create_follower(const struct config *config, const char *dir,
                              const struct msg_peer_hello *peer, struct buf *error);
/* The file has the mark of first_start.h, and the store was never restored, split or listed. */
bool meta_is_provisional(const struct meta *meta);
void meta_set_provisional(struct meta *meta, bool is_provisional);
/* The store has been split, so settings with a lower bucket.count stay valid. */
void meta_allow_lower_count(struct meta *meta);
bool meta_allows_lower_count(const struct meta *meta);
/* Replaces the whole file durably. */
enum err meta_save(struct meta *meta, struct buf *error);

/* --- Splits --- */
/* The plan has VERDICT_STORE. */
void meta_set_plan(struct meta *meta, const struct msg_split_plan *plan);
/* The plan has VERDICT_SWITCH. Writes the file of the store after the switch, which only a new
 * start may act on: `meta` goes on describing the parents. */
enum err meta_switch(struct meta *meta, const struct msg_split_plan *plan,
                     struct buf *error);
/* The directories have followed the switch. */
void meta_end_swap(struct meta *meta);
/* DIR/next is for the stored plan from now on. */
void meta_record_next(struct meta *meta);
/* That directory is durably gone. */
void meta_forget_next(struct meta *meta);
void meta_forget_previous(struct meta *meta);
/* These two are meta_had_log and meta_add_log for a staged replica. */
bool meta_had_staged_log(const struct meta *meta, uint32_t child);
void meta_add_staged_log(struct meta *meta, uint32_t child);
/* For the file in a backup, which has neither DIR/next nor DIR/previous. */
void meta_drop_split(struct meta *meta);

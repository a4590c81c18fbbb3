/* meta.json: what can't change after a data directory was created, which buckets have had a log in
 * it, and the list of nodes. */
#pragma once

#include <jansson.h>

#include "common/roster.h"
#include "proto/messages.h"

struct meta {
    const char *dir;
    json_t *json; /* the file's content */
    struct uuid cluster_id;
    uint32_t format; /* the highest that may be in the directory, as the file says it */
    uint32_t bucket_count, partition_count, node_count, node_index, replication_factor;
    struct roster roster; /* empty: the cluster is as it was born */
    uint64_t directory;   /* this one's number, if the node has joined; else 0 */
    uint64_t generation;  /* common/generation.h */
    bool is_unborn;       /* the file isn't written until the archive is known to be empty */
    bool listed;          /* the file has a list */
    bool unsaved;         /* something has changed since it was written */
};

/* Creates the file on a fresh directory, but see is_unborn; else compares it with the
 * configuration, which must outlive *ret_meta. ERR_CONFIG: they contradict each other; *error names
 * both. ERR_CORRUPT: the file can't be read, or is missing where there is data. Needs the lock.
 * With a list of nodes, keys that aren't given are taken from the file. ERR_NOTFOUND: the directory
 * is fresh, and the node has to join first. */
enum err meta_open(struct config *config, struct meta **ret_meta, struct buf *error) MUST_CHECK;
/* The same, but it writes nothing and needs no lock. ERR_NOTFOUND: the directory is fresh. */
enum err meta_open_existing(struct config *config, struct meta **ret_meta,
                            struct buf *error) MUST_CHECK;
/* Creates the file of a node that the cluster has taken in. meta_open follows. */
enum err meta_create_joined(const struct config *config, uint64_t directory,
                            const struct msg_join_reply *reply, struct buf *error) MUST_CHECK;
/* Reads and checks the file; `dir` must outlive *ret_meta. ERR_NOTFOUND: there is none. ERR_CONFIG:
 * of another format. ERR_CORRUPT, or ERR_IO for a lack of descriptors: *error says more. */
enum err meta_read(const char *dir, struct meta **ret_meta, struct buf *error) MUST_CHECK;
void meta_close(struct meta *meta);

/* This bucket's log has begun here (log_begun in proto/messages.def): if its directory is empty
 * now, the log was lost. */
bool meta_had_log(const struct meta *meta, uint32_t bucket);
/* Any bucket's has. */
bool meta_had_logs(const struct meta *meta);
void meta_add_log(struct meta *meta, uint32_t bucket);
/* The bucket's copy has moved away. */
void meta_drop_log(struct meta *meta, uint32_t bucket);
/* meta->roster has changed; it may be empty again. */
void meta_on_roster(struct meta *meta);
/* Something of this format (common/data_format.h) is to be stored, after the next meta_save. */
void meta_raise_format(struct meta *meta, uint64_t format);
/* False: the node has joined, and hasn't learned its cluster's yet. */
bool meta_has_generation(const struct meta *meta);
void meta_set_generation(struct meta *meta, uint64_t generation);
/* Makes the file of a restored single node that of the node which the configuration describes. In a
 * cluster it gets a list of nodes, so that no bucket begins a new log. */
void meta_make_member(struct meta *meta, const struct config *config);
/* Creates such a file in `dir` for a node that has nothing of the restored store yet. */
enum err meta_create_follower(const struct config *config, const char *dir, uint64_t generation,
                              const struct uuid *cluster_id, struct buf *error) MUST_CHECK;
/* Replaces the whole file durably. */
enum err meta_save(struct meta *meta, struct buf *error) MUST_CHECK;

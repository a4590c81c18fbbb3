/* Configuration: one checked struct from defaults, file (YAML or JSON), environment
 * (SIERRADB_<SECTION>_<KEY>) and command line. A later source overrides an earlier one. The file
 * may have an entry in `nodes` for each node: the one that node.index names overrides the rest of
 * the file, and is overridden by the environment.
 *
 * Each key is one row of config.def: its section and name, type, default, bounds, and the
 * sentence that `sierradb --help-config` prints. An unknown key, a wrong type or a value out of
 * range is an error that names the file, the line, the key and what was expected. */
#pragma once

#include "common/buf.h"
#include "common/err.h"
#include "common/log.h"
#include "common/run_content.h"

struct config_memory;

/* A name (or a literal address, without brackets) and a port. */
struct config_peer {
    char *host;
    uint16_t port;
};

struct config_peers {
    struct config_peer *list;
    unsigned count;
};

struct config {
    /* config.c: where values came from, overrides not yet applied */
    struct config_memory *memory;
    char *dir;     /* absolute */
    char *run_dir; /* absolute; default <dir>/run */
    char *log_level;
    /* No key: the nodes in this node's list (common/roster.h); 0: it has none. With a list,
     * node.count and replication.factor are those of the cluster's birth. */
    uint32_t listed;

    struct {
        bool strict_versioning;
        uint64_t max_event_bytes, max_transaction_bytes;
    } append;
    struct {
        char *url; /* common/archive_url.h; a directory is absolute. May be empty, as all these */
        char *endpoint, *region, *ca_file, *credentials_file, *key_file, *old_keys_file;
        char *credentials_provider, *credentials_url, *proxy, *sse, *sse_kms_key_id;
        bool virtual_hosted;
        uint64_t timeout_ms, interval_ms, bytes_per_s, undo_ms, storage_keeps_ms;
        uint64_t scrub_bytes_per_s, scrub_interval_ms;
    } archive;
    struct {
        uint32_t count;
        uint32_t *ids;
        unsigned ids_count;
    } bucket; /* ids_count 0: all */
    struct {
        uint64_t capacity_bytes, index_capacity_bytes;
    } cache;
    struct {
        char *name;
        char *secret;     /* given, or a line of secret_file as it is written; may be empty */
        char *old_secret; /* as secret */
        char *secret_file;
        char *leader_zone;
        bool bootstrap, balance_leaders;
        uint64_t replace_after_ms, copy_bytes_per_s;
    } cluster;
    struct {
        char *streams, *rules; /* common/retention.h */
        bool in_subscriptions;
        uint64_t within_ms, bytes_per_s;
    } deletion;
    struct {
        uint64_t lease_ms, max_deliveries, max_pending;
    } groups;
    struct {
        uint64_t interval_ms, timeout_ms;
    } heartbeat;
    struct {
        char *address; /* may be empty */
    } http;
    struct {
        bool cluster_enabled, mdns;
        char *client_address, *cluster_address;
        char *announced_address, *sentinel_address; /* may be empty */
        uint32_t announced_sentinel_port;
        struct config_peers peers; /* by node.index */
        char *default_protocol;    /* auto, 2, 3 */
        bool linearizable_reads;
        char *password; /* given, or password_file's line as written; may be empty */
        char *password_file;
        bool make_password;                 /* password.h of the supervisor does it */
        bool protected;                     /* without a password only this machine is served */
        char *tls_cert_file, *tls_key_file; /* both or none */
        bool tls_only;                      /* with a certificate */
        char *users_file;
        uint64_t max_clients;
        uint64_t output_buffer_bytes; /* a client's unread replies */
        uint64_t reply_bytes;         /* a scan's reply is cut here; default 8 MiB */
        uint64_t subscription_window; /* default 1000 */
        /* a request waits so long for its bucket; default 30000 */
        uint64_t request_timeout_ms;
        /* credit: appends on their way to one bucket; default 4 MiB */
        uint64_t bucket_inflight_bytes;
        /* waiting in netd for one bucket, then clients aren't read; default 16 MiB */
        uint64_t bucket_queue_bytes;
    } network;
    struct {
        uint32_t count, index;
        char *zone;
    } node;
    struct {
        uint32_t count;
        uint32_t *ids;
        unsigned ids_count;
    } partition; /* ids_count 0: all */
    struct {
        uint32_t factor;
        uint64_t buffer_size, buffer_timeout_ms, catchup_timeout_ms;
        uint64_t tick_ms, election_timeout_ms, stale_after_ms;
        uint64_t uncommitted_bytes;
    } replication;
    struct {
        char *content; /* see config_run_content */
        uint64_t bytes_per_s;
    } runs;
    struct {
        uint64_t size_bytes;
        bool compression;
        uint64_t scrub_bytes_per_s;
    } segment;
    struct {
        uint64_t interval_ms, idle_interval_ms, max_batch_size, min_bytes;
    } sync;
    struct {
        uint32_t read, write;
    } threads;
    struct {
        uint64_t restart_backoff_ms_max;
        uint32_t crash_limit;
        uint64_t stop_timeout_ms;
    } supervisor;
};

/* Clients and browsers have to say who they are: there is a password, or users. */
static inline bool config_wants_login(const struct config *config)
{
    return config->network.password[0] != '\0' || config->network.users_file[0] != '\0';
}

/* There are other nodes, or they may come at any moment. */
static inline bool config_has_others(const struct config *config)
{
    return config->node.count > 1 || config->listed > 0;
}

/* With an empty directory this node joins the cluster that network.peers name, and takes the
 * numbers of its birth from it. So does a node 0 with one peer that may not bootstrap, if it has a
 * cluster's numbers. */
static inline bool config_joins(const struct config *config)
{
    const unsigned peers = config->network.peers.count;
    const bool is_of_cluster = config->node.count > 1 || config->replication.factor > 1;
    return (peers > 0 && config->node.index >= peers) ||
           (peers == 1 && !config->cluster.bootstrap && is_of_cluster);
}

/* This node is in the zone that should lead. */
static inline bool config_is_preferred(const struct config *config)
{
    return config->node.zone[0] != '\0' &&
           strcmp(config->node.zone, config->cluster.leader_zone) == 0;
}

/* Fills in defaults. */
void config_init(struct config *config);
void config_release(struct config *config);

/* Each writes a readable message to *error (may span lines) and returns ERR_CONFIG where
 * something is wrong. */
enum err config_load_file(struct config *config, const char *path, struct buf *error);
/* All SIERRADB_* variables of envp. */
enum err config_load_env(struct config *config, char *const envp[], struct buf *error);
/* One key by its dotted name ("segment.size_bytes"), value as text. `source` is named in the
 * error. */
enum err config_set(struct config *config, const char *key, const char *value, const char *source,
                    struct buf *error);
/* Makes paths absolute, reads files with secrets and checks relations between keys (bucket.count a
 * power of two, <= partition.count, ...). */
enum err config_finish(struct config *config, struct buf *error);

/* Makes this folder of the data directory the data directory. Call it after config_finish. */
void config_enter_folder(struct config *config, const char *name);

/* The archive's part of config_finish, for a command that has set archive.url afterwards. */
enum err config_finish_archive(struct config *config, struct buf *error);

/* Reads the secrets that are in files of their own (cluster.secret_file, network.password_file),
 * where they aren't known yet. config_finish does it. */
enum err config_read_secrets(struct config *config, struct buf *error);
/* In the data directory: the cluster's secret, where a node that has joined or grown was given
 * none. */
#define CONFIG_SECRET_FILE "secret"
/* For such a node: reads that file if it is needed, and checks that there is a good secret. */
enum err config_need_secret(struct config *config, struct buf *error);
/* The file holds a secret, and every user of the machine may read it. */
bool config_file_is_exposed(const struct config *config, const char *path);

/* The whole resolved configuration as YAML, as the supervisor hands it to its children, secrets
 * included; and back. */
void config_print(const struct config *config, struct buf *out);
/* The same to be shown: (hidden) in place of secrets that are set. */
void config_print_shown(const struct config *config, struct buf *out);
enum err config_parse(struct config *config, struct span text, const char *source,
                      struct buf *error);
/* "host:port", an IPv6 address in brackets. */
void config_print_peer(const struct config_peer *peer, struct buf *out);
/* One key for people. */
struct config_shown {
    char name[64]; /* segment.size_bytes */
    char *value;   /* *** for a secret that is set */
    const char *default_text, *meaning;
    const char *where; /* it was given: "sierradb.yaml:14", "--dir"; NULL: nobody gave it */
};
/* False: there are no more than index keys. */
bool config_show(const struct config *config, unsigned index, struct config_shown *ret_shown);
void config_shown_release(struct config_shown *shown);
/* A table of all keys: name, type, default, bounds, meaning. */
void config_print_help(struct buf *out);

static inline enum run_content config_run_content(const struct config *config)
{
    enum run_content content = RUN_CONTENT_EVENTS;
    (void)run_content_parse(config->runs.content, &content); /* it was checked when it was set */
    return content;
}

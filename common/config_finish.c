/* Configuration, once all of it was read: values that follow from others, and what values may
 * stand together. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/address.h"
#include "common/archive_url.h"
#include "common/assert.h"
#include "common/censor.h"
#include "common/config_keys.h"
#include "common/limits.h"
#include "common/retention.h"
#include "common/roster.h"

static void resolve_node_count(struct config *config);
static enum err resolve_certificate(struct config *config, struct buf *error);
static void make_absolute(char **path);
static enum err check_relations(struct config *config, struct buf *error);
static enum err check_topology(const struct config *config, struct buf *error);
static enum err check_birth(const struct config *config, struct buf *error);
static enum err check_cluster(const struct config *config, struct buf *error);
static enum err check_zone(const struct config *config, const char *section, const char *name,
                           const char *zone, struct buf *error);
static enum err check_sentinel(const struct config *config, struct buf *error);
static enum err check_times(const struct config *config, struct buf *error);
static enum err check_rules(const struct config *config, struct buf *error);
static enum err check_ids(const struct config *config, const char *section, const uint32_t *ids,
                          unsigned count, uint32_t bound, struct buf *error);
static enum err bound_by_segment(struct config *config, const char *name, uint64_t *bytes,
                                 struct buf *error);

enum err config_finish(struct config *config, struct buf *error)
{
    resolve_node_count(config);
    if (config->node.count > 1 && config_origin_of(config, "node", "index") == ORIGIN_DEFAULT) {
        buf_printf(error,
                   "node.index: needed where node.count is above 1 (it is %u): give "
                   "--node-index or set it in the file\n",
                   config->node.count);
        return ERR_CONFIG;
    }
    enum err err = config_apply_overrides(config, error);
    if (err != ERR_OK)
        return err;
    /* An entry of nodes may have brought the peers. */
    resolve_node_count(config);
    if (config->replication.factor == 0 && !config_joins(config))
        config->replication.factor = (uint32_t)min_u64(3, config->node.count);
    if (config->dir[0] == '\0')
        return config_refuse(config, error, "", "dir", "a path, got nothing");
    err = config_check_path(config, error, "", "dir", config->dir);
    if (err == ERR_OK && strncmp(config->run_dir, config->dir, strlen(config->dir)) != 0)
        err = config_check_path(config, error, "", "run_dir", config->run_dir);
    if (err != ERR_OK)
        return err;
    make_absolute(&config->dir);
    if (config->run_dir[0] == '\0') {
        struct buf path = {0};
        buf_printf(&path, "%s/run", config->dir);
        buf_append_zeros(&path, 1);
        free(config->run_dir);
        config->run_dir = (char *)path.ptr;
    }
    make_absolute(&config->run_dir);
    err = resolve_certificate(config, error);
    if (err == ERR_OK && config->network.users_file[0] != '\0') {
        err = config_check_path(config, error, "network", "users_file", config->network.users_file);
        make_absolute(&config->network.users_file);
    }
    if (err == ERR_OK)
        err = config_finish_archive(config, error);
    if (err == ERR_OK)
        err = config_read_secrets(config, error);
    if (err == ERR_OK && config_joins(config))
        err = config_need_secret(config, error);
    return err == ERR_OK ? check_relations(config, error) : err;
}

static void resolve_node_count(struct config *config)
{
    if (config_origin_of(config, "node", "count") != ORIGIN_DEFAULT || config_joins(config))
        return;
    if (config->network.peers.count > 0)
        config->node.count = config->network.peers.count;
    else if (config_node_entries(config) > 0)
        config->node.count = config_node_entries(config);
}

enum err config_finish_archive(struct config *config, struct buf *error)
{
    static const char *const names[] = {"ca_file", "credentials_file", "key_file", "old_keys_file",
                                        "url"};
    char **const paths[] = {&config->archive.ca_file, &config->archive.credentials_file,
                            &config->archive.key_file, &config->archive.old_keys_file,
                            &config->archive.url};
    if (config_take_aws_variables(config, error) != ERR_OK)
        return ERR_CONFIG;
    const struct config_refusal refusal = config_check_archive(config);
    if (refusal.expected != NULL)
        return config_refuse(config, error, "archive", refusal.name, "%s", refusal.expected);
    for (unsigned i = 0; i < (archive_url_is_s3(config->archive.url) ? 4 : 5); i++) {
        if ((*paths[i])[0] == '\0')
            continue;
        if (config_check_path(config, error, "archive", names[i], *paths[i]) != ERR_OK)
            return ERR_CONFIG;
        make_absolute(paths[i]);
    }
    const size_t len = strlen(config->dir);
    if (strncmp(config->archive.url, config->dir, len) == 0 &&
        strchr("/", config->archive.url[len]) != NULL)
        return config_refuse(config, error, "archive", "url",
                             "a directory outside the data directory, and on another disk");
    return ERR_OK;
}

/* What is in the files is checked by a node's start alone (netd/tls/certificate.h): they are
 * replaced while it runs, and then nothing may fail because only one of them is there. */
static enum err resolve_certificate(struct config *config, struct buf *error)
{
    static const char *const names[] = {"tls_cert_file", "tls_key_file"};
    char **const paths[] = {&config->network.tls_cert_file, &config->network.tls_key_file};
    for (unsigned i = 0; i < 2; i++) {
        if ((*paths[i])[0] == '\0' && (*paths[1 - i])[0] != '\0')
            return config_refuse(config, error, "network", names[i],
                                 "a file where network.%s is given, got nothing", names[1 - i]);
        if ((*paths[i])[0] == '\0')
            continue;
        enum err err = config_check_path(config, error, "network", names[i], *paths[i]);
        if (err != ERR_OK)
            return err;
        make_absolute(paths[i]);
    }
    return ERR_OK;
}

static void make_absolute(char **path)
{
    if ((*path)[0] == '/')
        return;
    char *cwd = getcwd(NULL, 0);
    ASSERT(cwd != NULL);
    struct buf absolute = {0};
    buf_printf(&absolute, "%s/%s", strcmp(cwd, "/") == 0 ? "" : cwd, *path);
    buf_append_zeros(&absolute, 1);
    free(cwd);
    free(*path);
    *path = (char *)absolute.ptr;
}

/* After all defaults are resolved. Lowers default limits that a small segment can't hold. */
static enum err check_relations(struct config *config, struct buf *error)
{
    enum err err = check_topology(config, error);
    if (err == ERR_OK)
        err = check_cluster(config, error);
    if (err == ERR_OK)
        err = check_sentinel(config, error);
    if (err == ERR_OK)
        err = check_times(config, error);
    if (err == ERR_OK)
        err = check_rules(config, error);
    if (err == ERR_OK)
        err = bound_by_segment(config, "max_event_bytes", &config->append.max_event_bytes, error);
    if (err == ERR_OK)
        err = bound_by_segment(config, "max_transaction_bytes",
                               &config->append.max_transaction_bytes, error);
    if (err == ERR_OK && config->append.max_event_bytes > config->append.max_transaction_bytes)
        return config_refuse(config, error, "append", "max_transaction_bytes",
                             "at least append.max_event_bytes (%lu), got %lu",
                             config->append.max_event_bytes, config->append.max_transaction_bytes);
    struct sockaddr_storage address;
    socklen_t len;
    if (err == ERR_OK && config->http.address[0] != '\0' &&
        !address_parse(config->http.address, &address, &len))
        return config_refuse(config, error, "http", "address", "IP:PORT or nothing, got %s",
                             config->http.address);
    return err;
}

/* The configuration itself says which nodes there are. */
static bool has_birth(const struct config *config)
{
    return config->listed == 0 && !config_joins(config);
}

static enum err check_topology(const struct config *config, struct buf *error)
{
    uint32_t buckets = config->bucket.count;
    uint32_t partitions = config->partition.count;
    if ((buckets & (buckets - 1)) != 0)
        return config_refuse(config, error, "bucket", "count", "a power of two, got %u", buckets);
    if (partitions < buckets)
        return config_refuse(config, error, "bucket", "count",
                             "at most partition.count (%u), got %u", partitions, buckets);
    if (config_joins(config) && !config->network.cluster_enabled)
        return config_refuse(config, error, "network", "cluster_enabled",
                             "true for a node that joins a cluster, got false");
    if (has_birth(config) && check_birth(config, error) != ERR_OK)
        return ERR_CONFIG;
    if (config->partition.ids_count > 0 && config->partition.ids_count != partitions)
        return config_refuse(config, error, "partition", "ids",
                             "all of the %u partitions, each once, got %u", partitions,
                             config->partition.ids_count);
    enum err err =
        check_ids(config, "bucket", config->bucket.ids, config->bucket.ids_count, buckets, error);
    if (err == ERR_OK)
        err = check_ids(config, "partition", config->partition.ids, config->partition.ids_count,
                        partitions, error);
    return err;
}

static enum err check_birth(const struct config *config, struct buf *error)
{
    uint32_t partitions = config->partition.count, nodes = config->node.count;
    if (partitions < nodes)
        return config_refuse(config, error, "partition", "count",
                             "at least node.count (%u), got %u", nodes, partitions);
    if (config->node.index >= nodes)
        return config_refuse(config, error, "node", "index", "less than node.count (%u), got %u",
                             nodes, config->node.index);
    if (nodes > 1 && !config->network.cluster_enabled)
        return config_refuse(config, error, "network", "cluster_enabled",
                             "true where node.count is above 1 (it is %u), got false", nodes);
    if (config->replication.factor > nodes)
        return config_refuse(config, error, "replication", "factor",
                             "at most node.count (%u), got %u", nodes, config->replication.factor);
    return ERR_OK;
}

static enum err check_cluster(const struct config *config, struct buf *error)
{
    uint32_t nodes = config->node.count;
    unsigned peers = config->network.peers.count;
    if (config->cluster.name[0] == '\0')
        return config_refuse(config, error, "cluster", "name", "a name, got nothing");
    bool found = peers == 0 && config->network.mdns;
    if (has_birth(config) && ((nodes > 1 && peers != nodes && !found) || (nodes == 1 && peers > 1)))
        return config_refuse(config, error, "network", "peers",
                             "node.count (%u) entries, one for each node in the order of "
                             "node.index, got %u%s",
                             nodes, peers, peers == 0 ? "; or network.mdns true" : "");
    if (check_zone(config, "node", "zone", config->node.zone, error) != ERR_OK ||
        check_zone(config, "cluster", "leader_zone", config->cluster.leader_zone, error) != ERR_OK)
        return ERR_CONFIG;
    return config_check_secrets(config, error);
}

static enum err check_zone(const struct config *config, const char *section, const char *name,
                           const char *zone, struct buf *error)
{
    if (roster_set_zone(&(struct roster_entry){0}, span_str(zone), false))
        return ERR_OK;
    return config_refuse(config, error, section, name,
                         "a zone of 1 to %u characters from A-Z, a-z, 0-9, '.', '_' and '-', got "
                         "'%.80s'",
                         ROSTER_ZONE_LEN - 1, censor_value(zone).text);
}

static enum err check_sentinel(const struct config *config, struct buf *error)
{
    const char *announced = config->network.announced_address;
    struct config_peers hosts = {0};
    struct buf why = {0};
    bool is_one = config_parse_peers(announced, &hosts, &why) && hosts.count == 1;
    config_release_peers(&hosts);
    buf_release(&why);
    if (announced[0] != '\0' && (!is_one || address_is_any(announced)))
        return config_refuse(config, error, "network", "announced_address",
                             "one HOST:PORT that clients can connect to, as in db1:9090 or "
                             "[fd00::1]:9090, got '%s'",
                             censor_value(announced).text);
    const char *sentinel = config->network.sentinel_address;
    struct sockaddr_storage address;
    socklen_t len;
    const uint32_t mapped = config->network.announced_sentinel_port;
    if (mapped != 0 && (announced[0] == '\0' || sentinel[0] == '\0'))
        return config_refuse(config, error, "network", "announced_sentinel_port",
                             "0 unless network.announced_address and network.sentinel_address are "
                             "set, got %u",
                             mapped);
    if (sentinel[0] == '\0')
        return ERR_OK;
    if (!address_parse(sentinel, &address, &len) || address_port(sentinel) == 0)
        return config_refuse(config, error, "network", "sentinel_address",
                             "IP:PORT, as in 0.0.0.0:26379, or nothing, got '%s'",
                             censor_value(sentinel).text);
    if (address_port(sentinel) == address_port(config->network.client_address))
        return config_refuse(config, error, "network", "sentinel_address",
                             "a port other than that of network.client_address, got '%s'",
                             sentinel);
    return ERR_OK;
}

static enum err check_times(const struct config *config, struct buf *error)
{
    if (config->heartbeat.timeout_ms <= config->heartbeat.interval_ms)
        return config_refuse(config, error, "heartbeat", "timeout_ms",
                             "more than heartbeat.interval_ms (%lu), got %lu",
                             config->heartbeat.interval_ms, config->heartbeat.timeout_ms);
    if (config->replication.election_timeout_ms < 3 * config->replication.tick_ms)
        return config_refuse(config, error, "replication", "election_timeout_ms",
                             "at least 3 times replication.tick_ms (%lu), got %lu",
                             config->replication.tick_ms, config->replication.election_timeout_ms);
    if (config->replication.stale_after_ms < config->replication.election_timeout_ms)
        return config_refuse(config, error, "replication", "stale_after_ms",
                             "at least replication.election_timeout_ms (%lu), got %lu",
                             config->replication.election_timeout_ms,
                             config->replication.stale_after_ms);
    return ERR_OK;
}

static enum err check_rules(const struct config *config, struct buf *error)
{
    struct retention_rules rules;
    struct span word;
    const char *expected = retention_parse(span_str(config->deletion.rules), &rules, &word);
    if (expected == NULL)
        return ERR_OK;
    return config_refuse(config, error, "deletion", "rules", "%s, got '%.*s'", expected,
                         (int)word.len, (const char *)word.ptr);
}

static enum err check_ids(const struct config *config, const char *section, const uint32_t *ids,
                          unsigned count, uint32_t bound, struct buf *error)
{
    for (unsigned i = 0; i < count; i++) {
        if (ids[i] >= bound)
            return config_refuse(config, error, section, "ids",
                                 "numbers less than %s.count (%u), got %u", section, bound, ids[i]);
    }
    return ERR_OK;
}

/* A transaction must fit a segment with room to spare: a default gives way, a chosen value is an
 * error. */
static enum err bound_by_segment(struct config *config, const char *name, uint64_t *bytes,
                                 struct buf *error)
{
    uint64_t bound = config->segment.size_bytes / 4;
    if (*bytes <= bound)
        return ERR_OK;
    if (config_origin_of(config, "append", name) != ORIGIN_DEFAULT)
        return config_refuse(config, error, "append", name,
                             "at most a quarter of segment.size_bytes (%lu), got %lu", bound,
                             *bytes);
    *bytes = bound;
    return ERR_OK;
}

/* Reads and writes meta.json with jansson. */
#include "supervisor/node/meta.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "common/crc32c.h"
#include "common/generation.h"
#include "common/resources.h"
#include "common/data_format.h"
#include "proto/roster_records.h"
#include "supervisor/node/datadir.h"
#include "supervisor/node/meta_plan.h"
#include "supervisor/node/original.h"

#define NODE_JSON "{s:I, s:I, s:I, s:s, s:b}"
#define NEVER     "It can't change afterwards"
#define OF_BIRTH                                                                                   \
    "It records how the cluster was bootstrapped, and doesn't change when nodes join "             \
    "(`sierradb cluster add`)"

static void create_meta(struct meta *meta, const struct config *config);
static struct uuid make_cluster_id(const struct config *config);
static void set_cluster_id(struct meta *meta, const struct uuid *cluster_id);
static void set_cluster_name(struct meta *meta, const struct config *config);
static json_int_t node_checksum(uint64_t index, const struct roster_entry *entry);
static enum err take_format(struct meta *meta, const char *path, struct buf *error);
static enum err take_content(struct meta *meta, const char *path, struct buf *error);
static enum err take_numbers(struct meta *meta, const char *path, struct buf *error);
static enum err take_nodes(struct meta *meta, const char *path, struct buf *error);
static enum err complete(const struct meta *meta, struct config *config, struct buf *error);
static enum err compare(struct meta *meta, const struct config *config, struct buf *error);
static enum err compare_cluster(struct meta *meta, const struct config *config, struct buf *error);

struct meta *meta_new(const struct config *config)
{
    struct meta *meta = calloc(1, sizeof *meta);
    struct buf error = {0};
    ASSERT(meta != NULL);
    struct config born = *config; /* Before a join, an unset factor is 0. */
    born.replication.factor = (uint32_t)max_u64(config->replication.factor, 1);
    create_meta(meta, &born);
    ASSERT(take_content(meta, "meta.json", &error) == ERR_OK); /* config_finish has checked it */
    meta->is_unborn = true;
    return meta;
}

enum err meta_open_existing(struct config *config, struct meta **ret_meta, struct buf *error)
{
    struct meta *meta;
    char buckets[4096];
    snprintf(buckets, sizeof buckets, "%s/buckets", config->dir);
    enum err err = meta_read(config->dir, &meta, error);
    if (err == ERR_NOTFOUND && access(buckets, F_OK) == 0) {
        buf_printf(error,
                   "%s/meta.json is missing, but %s exists: restore the file from a backup, or "
                   "save the events with `sierradb backup --offline` and restore that backup\n",
                   config->dir, buckets);
        return ERR_CORRUPT;
    }
    if (err != ERR_OK)
        return err;
    if (meta->listed)
        err = complete(meta, config, error);
    const bool is_outgrown =
        meta_allows_lower_count(meta) && config->bucket.count < meta->bucket_count;
    if (is_outgrown || config_where_of(config, "bucket", "count") == NULL)
        config->bucket.count = meta->bucket_count;
    if (err == ERR_OK)
        err = compare(meta, config, error);
    if (err == ERR_OK)
        *ret_meta = meta;
    else
        meta_close(meta);
    return err;
}

enum err meta_create_joined(const struct config *config, uint64_t directory,
                            const struct msg_join_reply *reply, struct buf *error)
{
    struct config born = *config;
    born.node.count = (uint32_t)reply->node_count;
    born.bucket.count = (uint32_t)reply->bucket_count;
    born.partition.count = (uint32_t)reply->partition_count;
    born.replication.factor = (uint32_t)reply->replication_factor;
    struct meta *meta = calloc(1, sizeof *meta);
    ASSERT(meta != NULL);
    create_meta(meta, &born);
    set_cluster_id(meta, &reply->cluster_id);
    meta->directory = directory;
    /* The cluster takes in a node with a lower count only if it has been split. */
    if (config_where_of(config, "bucket", "count") != NULL &&
        config->bucket.count < born.bucket.count)
        meta_allow_lower_count(meta);
    roster_take_records(&meta->roster, reply->nodes);
    meta_on_roster(meta);
    meta_raise_format(meta, min_u64(reply->format, DATA_FORMAT));
    enum err err = take_content(meta, "the cluster's answer", error);
    if (err == ERR_OK)
        err = meta_save(meta, error);
    meta_close(meta);
    return err;
}

enum err meta_create_follower(const struct config *config, const char *dir,
                              const struct msg_peer_hello *peer, struct buf *error)
{
    struct config born = *config;
    born.bucket.count = (uint32_t)peer->bucket_count;
    struct meta *meta = calloc(1, sizeof *meta);
    ASSERT(meta != NULL);
    create_meta(meta, &born);
    if (peer->generation != GENERATION_INITIAL) {
        set_cluster_id(meta, &peer->log_id);
        meta_set_generation(meta, peer->generation);
        if (born.bucket.count > config->bucket.count || peer->parent_generation != 0)
            meta_allow_lower_count(meta);
    }
    if (peer->listed != 0) {
        roster_add_birth(&meta->roster, config, false);
        meta_on_roster(meta);
    }
    meta->dir = dir;
    const enum err err = meta_save(meta, error);
    meta_close(meta);
    return err;
}

enum err meta_read(const char *dir, struct meta **ret_meta, struct buf *error)
{
    char path[4096];
    json_error_t problem;
    if (original_refuse_data(dir, error) != ERR_OK)
        return ERR_CONFIG;
    snprintf(path, sizeof path, "%s/meta.json", dir);
    if (access(path, F_OK) != 0 && errno == ENOENT)
        return ERR_NOTFOUND;
    struct meta *meta = calloc(1, sizeof *meta);
    ASSERT(meta != NULL);
    meta->dir = dir;
    meta->json = json_load_file(path, JSON_REJECT_DUPLICATES, &problem);
    const bool is_unread = meta->json == NULL &&
                           json_error_code(&problem) == json_error_cannot_open_file &&
                           resources_are_short(errno);
    enum err err = is_unread ? ERR_IO : ERR_CORRUPT;
    if (meta->json == NULL)
        buf_printf(error, "%s:%d: %s\n", path, problem.line, problem.text);
    else
        err = take_content(meta, path, error);
    if (err == ERR_OK)
        *ret_meta = meta;
    else
        meta_close(meta);
    return err;
}

void meta_close(struct meta *meta)
{
    json_decref(meta->json);
    roster_release(&meta->roster);
    buf_release(&meta->packed_plan);
    buf_release(&meta->saved_plan);
    free(meta);
}

bool meta_had_log(const struct meta *meta, uint32_t bucket)
{
    return meta_list_has(json_object_get(meta->json, "logs"), bucket);
}

bool meta_list_has(const json_t *logs, uint32_t bucket)
{
    for (size_t i = 0; i < json_array_size(logs); i++) {
        if (json_integer_value(json_array_get(logs, i)) == bucket)
            return true;
    }
    return false;
}

bool meta_had_logs(const struct meta *meta)
{
    return json_array_size(json_object_get(meta->json, "logs")) > 0;
}

void meta_add_log(struct meta *meta, uint32_t bucket)
{
    if (meta_had_log(meta, bucket))
        return;
    ASSERT(json_array_append_new(json_object_get(meta->json, "logs"), json_integer(bucket)) == 0);
    meta->unsaved = true;
}

void meta_drop_log(struct meta *meta, uint32_t bucket)
{
    json_t *logs = json_object_get(meta->json, "logs");
    for (size_t i = json_array_size(logs); i-- > 0;) {
        if (json_integer_value(json_array_get(logs, i)) == bucket)
            meta->unsaved |= json_array_remove(logs, i) == 0;
    }
}

void meta_on_roster(struct meta *meta)
{
    meta->unsaved = true;
    json_object_del(meta->json, "directory");
    json_object_del(meta->json, "nodes");
    json_object_del(meta->json, "even");
    if (meta->roster.count == 0)
        return;
    json_t *nodes = json_array();
    for (uint32_t i = 0; i < meta->roster.count; i++) {
        const struct roster_entry *entry = &meta->roster.entries[i];
        if (!entry->listed)
            continue;
        json_t *node = json_pack(NODE_JSON, "index", (json_int_t)i, "version",
                                 (json_int_t)entry->version, "directory",
                                 (json_int_t)entry->directory, "address", entry->address, "removed",
                                 entry->removed);
        json_object_set_new(node, "crc", json_integer(node_checksum(i, entry)));
        json_array_append_new(nodes, node);
        if (entry->zone[0] == '\0')
            continue;
        json_object_set_new(node, "zone", json_string(entry->zone));
        json_object_set_new(node, "preferred", json_boolean(entry->preferred));
    }
    json_object_set_new(meta->json, "directory", json_integer((json_int_t)meta->directory));
    json_object_set_new(meta->json, "nodes", nodes);
    if (meta->roster.is_even)
        json_object_set_new(meta->json, "even", json_true());
}

void meta_raise_format(struct meta *meta, uint64_t format)
{
    ASSERT(format <= DATA_FORMAT); /* the programs of a node are of one version */
    if (format > (uint64_t)json_integer_value(json_object_get(meta->json, "format"))) {
        json_object_set_new(meta->json, "format", json_integer((json_int_t)format));
        json_object_set_new(meta->json, "version", json_string(SIERRADB_VERSION));
    }
    meta->unsaved = true;
}

bool meta_has_generation(const struct meta *meta)
{
    return meta->directory == 0 || json_object_get(meta->json, "generation") != NULL;
}

void meta_set_generation(struct meta *meta, uint64_t generation)
{
    json_object_set_new(meta->json, "generation", json_string(generation_name(generation).text));
    meta->generation = generation;
    meta->unsaved = true;
}

void meta_make_member(struct meta *meta, const struct config *config)
{
    json_object_set_new(meta->json, "node",
                        json_pack("{s:I, s:I}", "count", (json_int_t)config->node.count, "index",
                                  (json_int_t)config->node.index));
    json_object_set_new(meta->json, "replication",
                        json_pack("{s:I}", "factor", (json_int_t)config->replication.factor));
    set_cluster_name(meta, config);
    if (config->node.count > 1 && meta->generation != GENERATION_INITIAL)
        roster_add_birth(&meta->roster, config, true);
    meta->roster.is_even |= meta->roster.count > 0;
    meta_on_roster(meta);
}

bool meta_is_provisional(const struct meta *meta)
{
    return json_is_true(json_object_get(meta->json, "provisional")) && !meta->listed &&
           meta->generation == GENERATION_INITIAL && !split_has_plan(&meta->split);
}

void meta_set_provisional(struct meta *meta, bool is_provisional)
{
    if (is_provisional)
        json_object_set_new(meta->json, "provisional", json_true());
    else
        meta->unsaved |= json_object_del(meta->json, "provisional") == 0;
}

void meta_allow_lower_count(struct meta *meta)
{
    json_object_set_new(meta->json, "was_split", json_true());
    meta->unsaved = true;
}

bool meta_allows_lower_count(const struct meta *meta)
{
    return json_is_true(json_object_get(meta->json, "was_split"));
}

enum err meta_save(struct meta *meta, struct buf *error)
{
    if (meta->is_superseded)
        return ERR_OK;
    char *text = json_dumps(meta->json, JSON_INDENT(2));
    ASSERT(text != NULL);
    struct buf content = {0};
    buf_printf(&content, "%s\n", text);
    enum err err = datadir_write_file(meta->dir, "meta.json", buf_span(&content), error);
    meta->unsaved = err != ERR_OK;
    if (err == ERR_OK) {
        meta->format = (uint32_t)json_integer_value(json_object_get(meta->json, "format"));
        meta->listed = meta->roster.count > 0;
        meta->saved_plan.len = 0;
        buf_append_span(&meta->saved_plan, buf_span(&meta->packed_plan));
    }
    buf_release(&content);
    free(text);
    return err;
}

static void create_meta(struct meta *meta, const struct config *config)
{
    char id[UUID_TEXT_LEN], created[32];
    meta->dir = config->dir;
    meta->cluster_id = make_cluster_id(config);
    uuid_format(&meta->cluster_id, id);
    time_t now = time(NULL);
    struct tm utc;
    gmtime_r(&now, &utc);
    strftime(created, sizeof created, "%Y-%m-%dT%H:%M:%SZ", &utc);
    meta->json =
        json_pack("{s:i, s:s%, s:s, s:{s:I}, s:{s:I}, s:{s:I, s:I}, s:{s:I}, s:[]}", "format",
                  DATA_FORMAT_MIN, "cluster_id", id, (size_t)UUID_TEXT_LEN, "created", created,
                  "bucket", "count", (json_int_t)config->bucket.count, "partition", "count",
                  (json_int_t)config->partition.count, "node", "count",
                  (json_int_t)config->node.count, "index", (json_int_t)config->node.index,
                  "replication", "factor", (json_int_t)config->replication.factor, "logs");
    ASSERT(meta->json != NULL);
    json_object_set_new(meta->json, "created_by", json_string(SIERRADB_VERSION));
    set_cluster_name(meta, config);
}

static void set_cluster_id(struct meta *meta, const struct uuid *cluster_id)
{
    char id[UUID_TEXT_LEN];
    uuid_format(cluster_id, id);
    json_object_set_new(meta->json, "cluster_id", json_stringn(id, sizeof id));
}

static void set_cluster_name(struct meta *meta, const struct config *config)
{
    json_object_set_new(meta->json, "cluster", json_pack("{s:s}", "name", config->cluster.name));
}

/* The nodes of a cluster come to the same id without asking each other. */
static struct uuid make_cluster_id(const struct config *config)
{
    if (config->node.count > 1)
        return uuid_of_cluster(span_str(config->cluster.name));
    uint8_t random[16];
    ASSERT(getrandom(random, sizeof random, 0) == sizeof random);
    return uuid_random(random);
}

/* --- The file's content --- */

/* The list of nodes spreads by gossip, so one flipped bit here could make the whole cluster refuse
 * another node. The checksum is optional: versions without it drop it when they change the list. */
static json_int_t node_checksum(uint64_t index, const struct roster_entry *entry)
{
    const uint64_t numbers[] = {index, entry->version, entry->directory, entry->removed};
    return crc32c(0, numbers, sizeof numbers);
}

static enum err take_content(struct meta *meta, const char *path, struct buf *error)
{
    enum err err = take_format(meta, path, error);
    if (err != ERR_OK)
        return err;
    const char *id = json_string_value(json_object_get(meta->json, "cluster_id"));
    if (id == NULL || !uuid_parse(span_str(id), &meta->cluster_id)) {
        buf_printf(error, "%s: cluster_id: expected a UUID\n", path);
        return ERR_CORRUPT;
    }
    if (!json_is_array(json_object_get(meta->json, "logs"))) {
        buf_printf(error, "%s: logs: expected a list of buckets\n", path);
        return ERR_CORRUPT;
    }
    const json_t *generation = json_object_get(meta->json, "generation");
    if (generation != NULL &&
        (!json_is_string(generation) ||
         !generation_parse(json_string_value(generation), &meta->generation))) {
        buf_printf(error, "%s: generation: expected a name that `sierradb restore` has made\n",
                   path);
        return ERR_CORRUPT;
    }
    err = take_numbers(meta, path, error);
    if (err == ERR_OK)
        err = meta_plan_read(meta, path, error);
    return err == ERR_OK ? take_nodes(meta, path, error) : err;
}

static enum err take_format(struct meta *meta, const char *path, struct buf *error)
{
    json_int_t format = json_integer_value(json_object_get(meta->json, "format"));
    const char *version = json_string_value(json_object_get(meta->json, "version"));
    if (format > (json_int_t)DATA_FORMAT) {
        buf_printf(error,
                   "%s: this data has format %lld, and this is sierradb " SIERRADB_VERSION
                   ", which reads formats up to %u. Nothing was changed: upgrade to %s%s\n",
                   path, (long long)format, DATA_FORMAT,
                   version != NULL ? version : "the version that wrote it",
                   version != NULL ? " or newer" : "");
        return ERR_CONFIG;
    }
    if (format < 1 || json_object_get(meta->json, "logs") == NULL) {
        buf_printf(error,
                   "%s: this data was written by a version before 0.1.0, or isn't SierraDB's: "
                   "sierradb " SIERRADB_VERSION " can't read it. Nothing was changed\n",
                   path);
        return ERR_CONFIG;
    }
    meta->format = (uint32_t)format;
    return ERR_OK;
}

static enum err take_numbers(struct meta *meta, const char *path, struct buf *error)
{
    const struct {
        const char *section, *name;
        uint32_t min, max, *to;
    } numbers[] = {
        {"bucket", "count", 1, BUCKET_COUNT_MAX, &meta->bucket_count},
        {"partition", "count", 1, PARTITION_COUNT_MAX, &meta->partition_count},
        {"node", "count", 1, NODE_COUNT_MAX, &meta->node_count},
        {"node", "index", 0, NODE_COUNT_MAX - 1, &meta->node_index},
        {"replication", "factor", 1, REPLICAS_MAX, &meta->replication_factor},
    };
    for (unsigned i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        const json_t *section = json_object_get(meta->json, numbers[i].section);
        const json_t *value = json_object_get(section, numbers[i].name);
        json_int_t number = json_integer_value(value);
        if (!json_is_integer(value) || number < numbers[i].min || number > numbers[i].max) {
            buf_printf(error, "%s: %s.%s: expected a number from %u to %u\n", path,
                       numbers[i].section, numbers[i].name, numbers[i].min, numbers[i].max);
            return ERR_CORRUPT;
        }
        *numbers[i].to = (uint32_t)number;
    }
    return ERR_OK;
}

static bool is_number(json_int_t number, uint64_t bound)
{
    return number >= 0 && (uint64_t)number < bound;
}

static enum err take_nodes(struct meta *meta, const char *path, struct buf *error)
{
    const json_t *nodes = json_object_get(meta->json, "nodes");
    json_int_t own = json_integer_value(json_object_get(meta->json, "directory"));
    bool valid = is_number(own, ROSTER_NUMBER_MAX);
    if (nodes == NULL)
        return ERR_OK;
    for (size_t i = 0; valid && i < json_array_size(nodes); i++) {
        json_int_t index, version, directory;
        const char *address, *zone = "";
        int removed, preferred = 0;
        struct roster_entry entry = {.listed = true};
        valid =
            json_unpack(json_array_get(nodes, i), NODE_JSON, "index", &index, "version", &version,
                        "directory", &directory, "address", &address, "removed", &removed) == 0 &&
            is_number(index, NODE_COUNT_MAX) && is_number(version, ROSTER_NUMBER_MAX) &&
            is_number(directory, ROSTER_NUMBER_MAX) &&
            roster_set_address(&entry, span_str(address)) &&
            json_unpack(json_array_get(nodes, i), "{s?s, s?b}", "zone", &zone, "preferred",
                        &preferred) == 0 &&
            roster_set_zone(&entry, span_str(zone), preferred != 0);
        if (!valid)
            break;
        entry.version = (uint64_t)version;
        entry.directory = (uint64_t)directory;
        entry.removed = removed != 0;
        const json_t *crc = json_object_get(json_array_get(nodes, i), "crc");
        if (crc != NULL && json_integer_value(crc) != node_checksum((uint64_t)index, &entry)) {
            buf_printf(error, "%s: nodes: entry %zu is corrupt: its checksum is wrong\n", path, i);
            return ERR_CORRUPT;
        }
        roster_take(&meta->roster, (uint32_t)index, &entry);
    }
    meta->directory = (uint64_t)own;
    meta->roster.is_even = json_is_true(json_object_get(meta->json, "even"));
    meta->listed = valid && roster_find(&meta->roster, meta->node_index) != NULL;
    if (meta->listed)
        return ERR_OK;
    buf_printf(error,
               "%s: nodes: expected a list with index, version, directory, address and removed of "
               "each node, this one included\n",
               path);
    return ERR_CORRUPT;
}

/* --- Against the configuration --- */

/* A node that has joined was never told these. The others needn't be any more. */
static enum err complete(const struct meta *meta, struct config *config, struct buf *error)
{
    const struct {
        const char *section, *name;
        uint32_t *configured, here;
    } numbers[] = {
        {"partition", "count", &config->partition.count, meta->partition_count},
        {"node", "count", &config->node.count, meta->node_count},
        {"node", "index", &config->node.index, meta->node_index},
        {"replication", "factor", &config->replication.factor, meta->replication_factor},
    };
    for (unsigned i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        if (config_where_of(config, numbers[i].section, numbers[i].name) == NULL)
            *numbers[i].configured = numbers[i].here;
    }
    if (config->replication.factor == 0)
        config->replication.factor = meta->replication_factor;
    config->listed = roster_size(&meta->roster);
    const json_t *cluster = json_object_get(meta->json, "cluster");
    const char *name = json_string_value(json_object_get(cluster, "name"));
    if (name == NULL || config_where_of(config, "cluster", "name") != NULL)
        return ERR_OK;
    return config_set(config, "cluster.name", name, "meta.json", error);
}

static enum err compare(struct meta *meta, const struct config *config, struct buf *error)
{
    const struct {
        const char *name;
        uint32_t configured, here;
        const char *reason;
    } numbers[] = {
        {"bucket.count", config->bucket.count, meta->bucket_count,
         "Only `sierradb cluster buckets` or `sierradb restore --buckets` can raise it"},
        {"partition.count", config->partition.count, meta->partition_count, NEVER},
        {"node.count", config->node.count, meta->node_count, OF_BIRTH},
        {"node.index", config->node.index, meta->node_index, NEVER},
        {"replication.factor", config->replication.factor, meta->replication_factor, OF_BIRTH},
    };
    for (unsigned i = 0; i < sizeof numbers / sizeof *numbers; i++) {
        if (numbers[i].configured == numbers[i].here)
            continue;
        buf_printf(error,
                   "%s is %u in the configuration, but this data directory was created with %u "
                   "(%s/meta.json).\n%s: configure %s %u, or start with an empty "
                   "directory.\n",
                   numbers[i].name, numbers[i].configured, numbers[i].here, meta->dir,
                   numbers[i].reason, numbers[i].name, numbers[i].here);
        return ERR_CONFIG;
    }
    return compare_cluster(meta, config, error);
}

/* The directory of a single node that 0.1.0 made, or `restore`, has no name yet: it takes this one.
 */
static enum err compare_cluster(struct meta *meta, const struct config *config, struct buf *error)
{
    struct uuid configured = uuid_of_cluster(span_str(config->cluster.name));
    const json_t *cluster = json_object_get(meta->json, "cluster");
    const char *name = json_string_value(json_object_get(cluster, "name"));
    bool single = config->node.count == 1;
    if (single && name == NULL) {
        set_cluster_name(meta, config);
        meta->unsaved = true;
    }
    /* The id of a restored cluster may be that of a store that began as a single node. */
    if (single || meta->generation != GENERATION_INITIAL || !meta_has_generation(meta)
            ? name == NULL || strcmp(name, config->cluster.name) == 0
            : uuid_equal(&configured, &meta->cluster_id))
        return ERR_OK;
    buf_printf(error,
               "cluster.name is '%s' in the configuration, but this data directory belongs to the "
               "cluster '%s' (%s/meta.json).\n" NEVER
               ": configure that name, or use another directory.\n",
               config->cluster.name, name != NULL ? name : "", meta->dir);
    return ERR_CONFIG;
}

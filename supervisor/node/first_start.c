/* The rules for a node without data. The first that matches applies:
 *
 * 1. Clear an unused single node's store if the settings are now a cluster's. Clear a provisional
 *    one also if they have gained an archive, a peer or another bucket.count, or forbid a
 *    bootstrap. No other store is cleared for those: even a node without events fills its archive,
 *    and would then wait for itself.
 * 2. Join if the settings say so, mostly by an index beyond network.peers.
 * 3. Follow a peer that has the data of this cluster in another generation or bucket count.
 * 4. Refuse to be a single node beside a cluster that runs at the only peer. A node that may not
 *    bootstrap joins it instead, which is how node 0 is replaced. Silence proves nothing.
 * 5. Wait while a bootstrap is forbidden or the archive may hold a store, unless a peer has logs.
 * 6. Bootstrap. */
#include "supervisor/node/first_start.h"

#include "common/config_keys.h"
#include "common/data_format.h"
#include "common/generation.h"

static bool is_outdated(const struct config *config, const struct first_start_facts *facts);
static bool follows(const struct config *config, const struct first_start_facts *facts);
static bool is_count_given(const struct config *config);

enum first_start first_start_decide(const struct config *config,
                                    const struct first_start_facts *facts)
{
    const bool is_empty = facts->holding == HOLDS_NOTHING;
    if (is_outdated(config, facts))
        return START_CLEAR;
    if (is_empty && config_joins(config))
        return START_JOIN;
    if (follows(config, facts))
        return START_FOLLOW;
    if (!is_empty)
        return START_AS_IS;
    const enum presence peer = first_start_asks_peer(config) ? facts->only_peer : PRESENCE_SILENT;
    /* A member without events counts, too. It may hold no replica, or have just received one. */
    if (peer == PRESENCE_RUNS || peer == PRESENCE_EMPTY_MEMBER)
        return config->cluster.bootstrap ? START_REFUSE : START_JOIN;
    if (peer == PRESENCE_STRANGER)
        return START_REFUSE;
    const bool may_begin = config->cluster.bootstrap && (config->archive.url[0] == '\0' ||
                                                         facts->archive == ARCHIVE_PREFIX_EMPTY);
    return may_begin || facts->peers_have_logs ? START_BOOTSTRAP : START_WAIT;
}

bool first_start_asks_peer(const struct config *config)
{
    return config->network.peers.count == 1 && !config_joins(config);
}

bool first_start_is_provisional(const struct config *config)
{
    return config->node.count == 1 && config->network.peers.count == 0 &&
           config->archive.url[0] == '\0' && config->cluster.bootstrap;
}

static bool is_outdated(const struct config *config, const struct first_start_facts *facts)
{
    if (facts->holding == HOLDS_UNUSED)
        return config_joins(config) || config->node.count > 1;
    return facts->holding == HOLDS_PROVISIONAL &&
           (!first_start_is_provisional(config) ||
            (is_count_given(config) && config->bucket.count != facts->bucket_count));
}

/* All new clusters of one name have the same id, so a hello can't prove that a split is of this
 * node's store. A node that has begun a log therefore follows only a restore. */
static bool follows(const struct config *config, const struct first_start_facts *facts)
{
    const struct msg_peer_hello *peer = facts->refused;
    if (peer == NULL || !peer->has_data || config->node.count == 1 ||
        peer->node_count != config->node.count ||
        peer->partition_count != config->partition.count ||
        peer->replication_factor != config->replication.factor || peer->format > DATA_FORMAT)
        return false;
    const bool is_later = peer->generation != GENERATION_INITIAL;
    const bool has_count = peer->bucket_count == config->bucket.count;
    const bool has_outgrown = is_later && peer->bucket_count > config->bucket.count;
    if (has_count ? !is_later : is_count_given(config) && !has_outgrown)
        return false;
    /* A sole replica has no peer to be rebuilt from, so following would begin it again. */
    if (!config->cluster.bootstrap && peer->replication_factor == 1 && !peer->listed && !is_later)
        return false;
    if (facts->holding != HOLDS_NO_EVENT)
        return facts->holding == HOLDS_NOTHING || facts->holding == HOLDS_NO_LOG;
    const struct uuid own_id = uuid_of_cluster(span_str(config->cluster.name));
    const bool is_split = !has_count && peer->parent_generation != 0;
    return is_later && !(is_split && uuid_equal(&peer->log_id, &own_id));
}

static bool is_count_given(const struct config *config)
{
    return config_where_of(config, "bucket", "count") != NULL;
}

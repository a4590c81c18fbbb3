/* The rules by which a node fits the machine:
 *
 * - A node refuses to start if the limit of open files is below what its neediest process must
 *   have. Each process later divides that limit among its uses by itself.
 * - A small store has as many threads for reads as one with the default number of buckets, unless
 *   the operator has set their number, or the limit of open files is too low for them.
 * - Caches whose size the operator hasn't set shrink in proportion on a small machine, and grow on
 *   a large one. The block cache's size before that growth is its assured size. */
#include "supervisor/node/allowance.h"

#include "common/config_keys.h"
#include "common/limits.h"

/* The default sizes of the caches are meant for a node with this much memory. */
#define USUAL_MEMORY_MIB 2048U
/* A quarter of the memory above this is added to the caches. The index cache gets a quarter of
 * that, and no more, because it doesn't give memory back when others need it. */
#define AMPLE_MEMORY_MIB 2560U
#define ADDED_PART       4U
#define INDEX_PART       4U
#define CACHE_MIB_MAX    (1U << 20)
/* The reserve that a grown cache leaves available is this many bytes plus an eighth of all
 * memory. */
#define RESERVE_BYTES (512ULL << 20)
#define RESERVE_PART  8U
/* netd needs this many files for each other node: a connection each way, and their replacements. */
#define FILES_PER_NODE 4U
/* The buckets of a store have at least this many threads for reads together. */
#define STORE_READ_THREADS_MIN 8U

enum err allowance_check_files(const struct config *config, uint64_t open_files, struct buf *error)
{
    const uint64_t nodes = max_u64(config->node.count, config->listed);
    const uint64_t replicas = min_u64(config->replication.factor, nodes);
    const uint64_t buckets = config->bucket.ids_count > 0
                                 ? config->bucket.ids_count
                                 : ((config->bucket.count * replicas) + nodes - 1) / nodes;
    const uint64_t needed = max_u64(SUPERVISOR_OWN_FILES + buckets + (FILES_PER_NODE * (nodes - 1)),
                                    BUCKETD_OWN_FILES(config->threads.write) +
                                        BUCKETD_READ_FILES_MIN(config->threads.read));
    if (open_files >= needed)
        return ERR_OK;
    buf_printf(error,
               "the limit of open files is %lu: expected at least %lu for this node's buckets, "
               "threads and peers, and more for clients; raise it (ulimit -Hn, LimitNOFILE)\n",
               open_files, needed);
    return ERR_CONFIG;
}

void allowance_fit_threads(struct config *config, uint64_t open_files)
{
    const uint32_t each = STORE_READ_THREADS_MIN / config->bucket.count;
    if (each > config->threads.read && config_where_of(config, "threads", "read") == NULL &&
        open_files >= BUCKETD_OWN_FILES(config->threads.write) + BUCKETD_READ_FILES_MIN(each))
        config->threads.read = each;
}

uint64_t allowance_fit_caches(struct config *config, uint64_t memory_bytes, const struct log *log)
{
    const uint64_t memory_mib = memory_bytes >> 20;
    uint64_t *blocks = &config->cache.capacity_bytes;
    uint64_t *indexes = &config->cache.index_capacity_bytes;
    const uint64_t before = *blocks + *indexes;
    const bool is_set = config_where_of(config, "cache", "capacity_bytes") != NULL;
    const bool is_index_set = config_where_of(config, "cache", "index_capacity_bytes") != NULL;
    if (memory_mib < USUAL_MEMORY_MIB && !is_set)
        *blocks = *blocks / USUAL_MEMORY_MIB * memory_mib;
    if (memory_mib < USUAL_MEMORY_MIB && !is_index_set)
        *indexes = *indexes / USUAL_MEMORY_MIB * memory_mib;
    const uint64_t assured = *blocks;
    if (memory_mib > AMPLE_MEMORY_MIB && !is_set) {
        const uint64_t added_mib =
            min_u64((memory_mib - AMPLE_MEMORY_MIB) / ADDED_PART, CACHE_MIB_MAX - (*blocks >> 20));
        const uint64_t index_mib = is_index_set ? 0 : added_mib / INDEX_PART;
        *blocks += (added_mib - index_mib) << 20;
        *indexes += index_mib << 20;
    }
    if (*blocks + *indexes != before)
        log_info(log, *blocks > assured ? "caches.enlarged" : "caches.limited",
                 "memory_mib=%lu cache_mib=%lu index_cache_mib=%lu", memory_mib, *blocks >> 20,
                 *indexes >> 20);
    if (*blocks + *indexes > memory_bytes)
        log_warn(log, "caches.too_large",
                 "memory_mib=%lu caches_mib=%lu effect=\"processes are killed when the caches "
                 "fill: lower cache.capacity_bytes and cache.index_capacity_bytes\"",
                 memory_mib, (*blocks + *indexes) >> 20);
    return assured;
}

/* The cache may grow by all memory beyond the reserve. It gives back only half of a shortage at a
 * time, because other nodes on the machine react too. */
uint64_t allowance_of_cache(const struct cache_range *range, uint64_t used_bytes,
                            struct memory memory)
{
    const uint64_t reserve = RESERVE_BYTES + (memory.total_bytes / RESERVE_PART);
    const uint64_t bytes =
        memory.available_bytes >= reserve
            ? used_bytes + (memory.available_bytes - reserve)
            : used_bytes - min_u64(used_bytes, (reserve - memory.available_bytes) / 2);
    return min_u64(max_u64(bytes, range->assured_bytes), range->most_bytes);
}

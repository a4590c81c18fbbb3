/* Reads and checks a split's plan. In a valid plan both counts are powers of two, there are more
 * children than parents, and the store gets a new generation. Each child has the same number of
 * different nodes, packed as 16-bit numbers. */
#include "proto/split.h"

#include <inttypes.h>

#include "common/assert.h"
#include "common/generation.h"

/* The children leave a tenth of a disk to the parents, but no more than RESERVE_BYTES_MAX. */
#define RESERVE_PART      10U
#define RESERVE_BYTES_MAX (UINT64_C(1) << 30U)
#define BYTES_PER_MB      UINT64_C(1000000)

static bool is_power_of_two(uint64_t number);
static bool has_valid_nodes(const struct msg_split_plan *plan);

bool split_plan_read(struct span packed, struct msg_split_plan *ret_plan)
{
    struct msg msg;
    if (msg_unpack(&packed, &msg) != ERR_OK || msg.tag != TAG_split_plan ||
        !split_plan_is_valid(&msg.u.split_plan))
        return false;
    *ret_plan = msg.u.split_plan;
    return true;
}

bool split_plan_is_valid(const struct msg_split_plan *plan)
{
    const bool has_counts = is_power_of_two(plan->parents) && is_power_of_two(plan->children) &&
                            plan->parents < plan->children && plan->children <= BUCKET_COUNT_MAX;
    const bool is_bare = plan->phase == SPLIT_SWITCHED && plan->replicas == 0;
    return has_counts && plan->phase <= SPLIT_SWITCHED && plan->number <= UINT32_MAX &&
           plan->next_generation != plan->generation && plan->next_generation != GENERATION_NONE &&
           plan->reason.len <= SPLIT_REASON_LEN_MAX && (is_bare || has_valid_nodes(plan));
}

struct placement split_nodes(const struct msg_split_plan *plan, uint32_t child)
{
    ASSERT(child < plan->children && plan->replicas <= REPLICAS_MAX);
    struct placement nodes = {.count = (uint32_t)plan->replicas};
    for (uint32_t i = 0; i < nodes.count; i++) {
        const uint8_t *at = plan->nodes.ptr + (sizeof(uint16_t) * ((child * plan->replicas) + i));
        nodes.nodes[i] = at[0] | ((uint32_t)at[1] << 8U);
    }
    return nodes;
}

bool split_has_node(const struct msg_split_plan *plan, uint32_t node)
{
    for (uint32_t child = 0; child < plan->children; child++) {
        const struct placement nodes = split_nodes(plan, child);
        if (placement_has(&nodes, node))
            return true;
    }
    return false;
}

void split_add_nodes(struct buf *nodes, const struct placement *child)
{
    for (uint32_t i = 0; i < child->count; i++) {
        const uint8_t bytes[] = {(uint8_t)child->nodes[i], (uint8_t)(child->nodes[i] >> 8U)};
        buf_append(nodes, bytes, sizeof bytes);
    }
}

bool split_check_count(uint64_t children, uint32_t parents, uint32_t partition_count,
                       struct buf *why)
{
    uint32_t most = (uint32_t)min_u64((uint64_t)parents * SPLIT_FACTOR_MAX, BUCKET_COUNT_MAX);
    while (most > partition_count)
        most /= 2;
    if (is_power_of_two(children) && children > parents && children <= most)
        return true;
    const char *plural = parents == 1 ? "" : "s";
    if (most <= parents)
        buf_printf(why,
                   "the store has %" PRIu32 " bucket%s, which is the most for its %" PRIu32
                   " partition%s, and partitions can't be split",
                   parents, plural, partition_count, plural);
    else
        buf_printf(why,
                   "expected a power of two from %" PRIu32 " to %" PRIu32 ", got %" PRIu64
                   ": the store has %" PRIu32 " bucket%s and %" PRIu32
                   " partitions, and one step multiplies the buckets by %u at most",
                   2 * parents, most, children, parents, plural, partition_count, SPLIT_FACTOR_MAX);
    return false;
}

bool split_check_disk(struct split_disk disk, uint64_t needed_bytes, struct buf *why)
{
    const uint64_t reserve_bytes = min_u64(disk.size_bytes / RESERVE_PART, RESERVE_BYTES_MAX);
    if (disk.size_bytes == 0 ||
        (disk.free_bytes >= reserve_bytes && disk.free_bytes - reserve_bytes >= needed_bytes))
        return true;
    buf_printf(why, "its disk has %" PRIu64 " MB free, but ", disk.free_bytes / BYTES_PER_MB);
    if (needed_bytes > 0)
        buf_printf(why, "its new buckets need about %" PRIu64 " MB, and ",
                   ((needed_bytes - 1) / BYTES_PER_MB) + 1);
    buf_printf(why, "%" PRIu64 " MB must remain for appends: free or add disk space",
               (reserve_bytes + BYTES_PER_MB - 1) / BYTES_PER_MB);
    return false;
}

static bool is_power_of_two(uint64_t number)
{
    return number != 0 && (number & (number - 1)) == 0;
}

static bool has_valid_nodes(const struct msg_split_plan *plan)
{
    if (plan->replicas == 0 || plan->replicas > REPLICAS_MAX ||
        plan->nodes.len != plan->children * plan->replicas * sizeof(uint16_t))
        return false;
    for (uint32_t child = 0; child < plan->children; child++) {
        const struct placement nodes = split_nodes(plan, child);
        struct placement seen = {0};
        for (; seen.count < nodes.count; seen.count++) {
            const uint32_t node = nodes.nodes[seen.count];
            if (node >= NODE_COUNT_MAX || placement_has(&seen, node))
                return false;
            seen.nodes[seen.count] = node;
        }
    }
    return true;
}

/* Files that are lost or cut short while a process is down, and fronts of newest segments that
 * can't be read. */
#include <stdio.h>

#include "bucketd/core/log/batch.h"
#include "tests/sim/cluster/cl_internal.h"

static void lose_segment(struct cl_node *node, struct prng *prng);
static void lose_log(struct cl_node *node, struct prng *prng);
static void lose_end(struct cl_node *node, struct prng *prng);
static uint64_t draw_cut(const struct cl_node *node, struct prng *prng, const char *path);

void cl_lose_files(struct cl_node *node)
{
    struct prng *prng = cl_prng(node->cluster, CL_LOSE);
    cl_harm_review(node->cluster);
    if (prng_chance(prng, 150000))
        lose_log(node, prng);
    else if (prng_chance(prng, 400000))
        lose_end(node, prng);
    else
        lose_segment(node, prng);
}

/* The first one, the newest, or any. */
static void lose_segment(struct cl_node *node, struct prng *prng)
{
    struct cl_files files;
    struct harm harm = {0};
    cl_files_find_log(node, &files);
    if (files.count == 0)
        return;
    uint64_t way = prng_below(prng, 3), newest = files.count - 1;
    uint64_t at = way == 0 ? 0 : way == 1 ? newest : prng_below(prng, files.count);
    snprintf(harm.path, sizeof harm.path, "%s", files.paths[at]);
    cl_harm_set_extent(node, &harm, at == newest);
    if (!cl_harm_is_allowed(node, &harm))
        return;
    char path[sizeof harm.path];
    memcpy(path, harm.path, sizeof path);
    if (prng_chance(prng, 500000))
        *strrchr(path, '/') = '\0'; /* with its indexes */
    trace_line(&node->cluster->trace, "n%u: %s is lost", node->index, path);
    sim_disk_remove(node->node.disk, path);
    /* cl_harm_add has the last word: a segment that was just begun may still tell the log's end. */
    if (at == newest)
        oracle_on_damage(node->cluster->oracle, node->index, DAMAGE_FORGOT);
    cl_harm_add(node, &harm);
    node->cluster->totals.lost_files++;
}

/* The node's directory is still there, and its supervisor knows that there was a log. */
static void lose_log(struct cl_node *node, struct prng *prng)
{
    struct cl_files files;
    cl_files_find(node, "data.evts", &files);
    if (files.count == 0 || !node->node.config.had_log || !cl_damage_may_wipe(node))
        return;
    bool all = prng_chance(prng, 500000);
    trace_line(&node->cluster->trace, "n%u: %s lost", node->index,
               all ? "the directory segments is" : "all segments are");
    if (all)
        sim_disk_remove(node->node.disk, "segments");
    for (uint32_t i = 0; i < files.count && !all; i++) {
        *strrchr(files.paths[i], '/') = '\0';
        sim_disk_remove(node->node.disk, files.paths[i]);
    }
    node->harm_count = 0;
    node->wiped = true;
    node->cluster->crippled |= node->cluster->swarm.config.replica_count == 1;
    node->voter_idx = node->disk_id = 0;
    node->cluster->totals.lost_files++;
    oracle_on_damage(node->cluster->oracle, node->index, DAMAGE_WIPED);
}

/* The newest segment is cut short, as by a copy that broke off. */
static void lose_end(struct cl_node *node, struct prng *prng)
{
    struct cl_files files, logged;
    struct harm harm = {0};
    cl_files_find(node, "data.evts", &files);
    cl_files_find_log(node, &logged);
    if (files.count == 0 || logged.count != files.count)
        return;
    snprintf(harm.path, sizeof harm.path, "%s", files.paths[files.count - 1]);
    cl_harm_set_extent(node, &harm, true);
    if (!cl_harm_is_allowed(node, &harm))
        return;
    const uint64_t size = draw_cut(node, prng, harm.path);
    trace_line(&node->cluster->trace, "n%u: %s is cut at %lu", node->index, harm.path, size);
    sim_disk_cut_file(node->node.disk, harm.path, size);
    /* A repair gives the file another edition. An empty file counts as lost. */
    if (size > 0) {
        harm.offset = offsetof(struct segment_header, edition);
        harm.len = sizeof(uint64_t);
        memcpy(harm.bytes, sim_disk_peek(node->node.disk, harm.path).ptr + harm.offset, harm.len);
    }
    oracle_on_damage(node->cluster->oracle, node->index, DAMAGE_FORGOT);
    cl_harm_add(node, &harm);
    node->cluster->totals.lost_files++;
}

/* Returns a length that loses a durable batch with records: 0, a block's end, a batch's end, or any
 * other. */
static uint64_t draw_cut(const struct cl_node *node, struct prng *prng, const char *path)
{
    uint64_t end = UINT64_MAX, batch = cl_last_batch(node, path, end);
    for (uint64_t steps = prng_range(prng, 1, 8); steps > 0 || batch + BATCH_MARK_BYTES == end;) {
        end = batch;
        batch = cl_last_batch(node, path, end);
        steps -= steps > 0;
        if (batch == 0)
            return 0;
    }
    const uint64_t within = prng_range(prng, batch, end - 1);
    const uint64_t sizes[] = {0, within - within % FORMAT_BLOCK, batch, batch, within, within};
    return sizes[prng_below(prng, sizeof sizes / sizeof *sizes)];
}

void cl_lose_front(struct cl_node *node)
{
    struct cl_files files, logged;
    struct segment_header header;
    struct sim_disk *disk = node->node.disk;
    struct prng *prng = cl_prng(node->cluster, CL_FRONT);
    cl_harm_review(node->cluster);
    cl_files_find(node, "data.evts", &files);
    if (files.count == 0)
        return;
    struct harm harm = {.offset = FORMAT_BLOCK, .len = 1};
    snprintf(harm.path, sizeof harm.path, "%s", files.paths[files.count - 1]);
    /* What stands there is told by the segment before, unless that is harmed too; of votes only its
     * own first batch tells. */
    cl_files_find_log(node, &logged);
    bool begun = logged.count == files.count;
    cl_harm_set_extent(node, &harm, !begun);
    if (!harm.votes)
        harm.last_idx = harm.after_idx;
    struct span file = sim_disk_peek(disk, harm.path);
    memcpy(&header, file.ptr, sizeof header);
    uint64_t second = (header.data_start + FORMAT_BLOCK) / 2;
    if (!cl_harm_is_allowed(node, &harm) || second + sizeof(struct checkpoint) > file.len)
        return; /* it would be too much, or the header has gone before */
    uint64_t at = prng_below(prng, sizeof(struct checkpoint));
    trace_line(&node->cluster->trace, "n%u: both checkpoints of %s are damaged", node->index,
               harm.path);
    sim_disk_flip(disk, harm.path, second + prng_below(prng, sizeof(struct checkpoint)), 1);
    sim_disk_flip(disk, harm.path, harm.offset += at, 1);
    harm.bytes[0] = sim_disk_peek(disk, harm.path).ptr[harm.offset];
    cl_harm_add(node, &harm);
    node->cluster->totals.fronts++;
}

void cl_lose_middle(struct cl_node *node)
{
    struct cl_files files, logged;
    cl_files_find(node, "data.evts", &files);
    cl_files_find_log(node, &logged);
    if (files.count < 3 || logged.count != files.count)
        return;
    struct harm harms[2] = {0};
    for (uint32_t i = 0; i < 2; i++) {
        snprintf(harms[i].path, sizeof harms[i].path, "%s", files.paths[files.count - 3 + i]);
        cl_harm_set_extent(node, &harms[i], false);
    }
    for (uint32_t i = 0; i < 2; i++) {
        char path[sizeof harms[i].path];
        memcpy(path, harms[i].path, sizeof path);
        *strrchr(path, '/') = '\0';
        trace_line(&node->cluster->trace, "n%u: %s is lost", node->index, path);
        sim_disk_remove(node->node.disk, path);
    }
    for (uint32_t i = 0; i < 2; i++)
        cl_harm_add(node, &harms[i]);
    node->cluster->totals.lost_files += 2;
}

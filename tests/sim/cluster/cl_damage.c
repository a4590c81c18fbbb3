/* Harm to disks, within what the protocol promises to survive (cl_harm.c). */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/log/batch.h"
#include "bucketd/core/tables/format.h"
#include "tests/sim/cluster/cl_durable.h"
#include "tests/sim/cluster/cl_internal.h"

static void damage_index(struct cl_node *node, struct prng *prng);
static void rot_at_rest(struct cl_node *node, struct prng *prng);
static void rot(struct cl_node *node, struct prng *prng, const char *path, bool newest,
                uint64_t end);

bool cl_damage_may_wipe(struct cl_node *node)
{
    cl_harm_review(node->cluster);
    struct harm all = {.last_idx = UINT64_MAX, .votes = true};
    return cl_harm_is_allowed(node, &all);
}

void cl_damage_at_rest(struct cl_node *node)
{
    struct cluster *cluster = node->cluster;
    if (cluster->phase != CL_STORM)
        return;
    if (cl_has(cluster, CL_INDEX) && prng_chance(cl_prng(cluster, CL_INDEX), 300000))
        damage_index(node, cl_prng(cluster, CL_INDEX));
    if (!cl_has(cluster, CL_ROT) || !prng_chance(cl_prng(cluster, CL_ROT), 300000))
        return;
    cl_harm_review(cluster);
    rot_at_rest(node, cl_prng(cluster, CL_ROT));
}

void cl_damage_wipe(struct cl_node *node)
{
    struct cluster *cluster = node->cluster;
    trace_line(&cluster->trace, "n%u: an empty disk takes the place of the old one", node->index);
    cluster->totals.wipes++;
    node_replace_disk(&node->node, sim_disk_new(NULL, &(struct disk_hooks){0}));
    sim_disk_set_name(node->node.disk, node->node.name);
    node->node.config.had_log = false;
    node->harm_count = 0;
    node->wiped = true;
    /* Numbers of processes come from the clock where the disk knows of none. */
    if (node->boots % 2 == 0)
        node->boots_behind += CL_BOOT_BEHIND;
    node->voter_idx = node->disk_id = 0;
    oracle_on_damage(cluster->oracle, node->index, DAMAGE_WIPED);
    cl_grow_on_wipe(node);
}

static void note_file(void *ctx, const char *path, uint64_t size)
{
    struct cl_files *files = ctx;
    size_t len = strlen(path), end = strlen(files->end);
    /* Nobody relies on what a repair is about to write. */
    bool ours = strncmp(path, "segments/", 9) == 0;
    if (!ours || len < end || len >= sizeof files->paths[0] ||
        strcmp(path + len - end, files->end) != 0 || files->count == CL_FILES_MAX || size == 0)
        return;
    memcpy(files->paths[files->count], path, len + 1);
    files->sizes[files->count++] = size;
}

void cl_files_find(struct cl_node *node, const char *end, struct cl_files *ret_files)
{
    ret_files->end = end;
    ret_files->count = 0;
    sim_disk_each_file(node->node.disk, note_file, ret_files);
}

void cl_files_find_log(struct cl_node *node, struct cl_files *ret_files)
{
    cl_files_find(node, "data.evts", ret_files);
    while (ret_files->count > 0 &&
           cl_last_batch(node, ret_files->paths[ret_files->count - 1], UINT64_MAX) == 0)
        ret_files->count--;
}

static void damage_index(struct cl_node *node, struct prng *prng)
{
    struct cl_files files;
    struct sim_disk *disk = node->node.disk;
    const char *kind = prng_chance(prng, 800000) ? "idx" : ".sum";
    if (node->cluster->swarm.workload.groups && prng_chance(prng, 500000))
        kind = "groups";
    if (cl_has(node->cluster, CL_TAGS) && prng_chance(prng, 400000))
        kind = "tag.tidx";
    if (node->node.config.run_content != RUN_CONTENT_NONE && prng_chance(prng, 400000))
        kind = ".run";
    if (prng_chance(prng, 300000))
        kind = TABLE_SUFFIX;
    cl_files_find(node, kind, &files);
    if (files.count == 0)
        return;
    for (uint64_t times = prng_range(prng, 1, 3); times > 0; times--) {
        const char *path = files.paths[prng_below(prng, files.count)];
        uint64_t size = sim_disk_peek(disk, path).len;
        if (size == 0)
            continue;
        uint64_t offset = prng_below(prng, size), way = prng_below(prng, 3);
        trace_line(&node->cluster->trace, "n%u: %s is %s at %lu", node->index, path,
                   way == 0   ? "lost"
                   : way == 1 ? "cut"
                              : "damaged",
                   offset);
        if (way == 0)
            sim_disk_remove(disk, path);
        else if (way == 1)
            sim_disk_cut_file(disk, path, offset);
        else
            sim_disk_flip(disk, path, offset, (uint8_t)(1u << prng_below(prng, 8)));
    }
    oracle_on_damage(node->cluster->oracle, node->index, DAMAGE_INDEX);
}

/* Anywhere in data that a later, durable batch proves to have been durable. Rot in the very last
 * batch can't be told from a torn one, so it isn't tried. */
static void rot_at_rest(struct cl_node *node, struct prng *prng)
{
    struct cl_files files;
    cl_files_find_log(node, &files);
    if (files.count == 0)
        return;
    uint32_t newest = files.count - 1;
    uint64_t at = prng_chance(prng, 600000) ? newest : prng_below(prng, files.count);
    struct span durable = sim_disk_peek_durable(node->node.disk, files.paths[at]);
    rot(node, prng, files.paths[at], at == newest,
        at == newest ? cl_last_batch(node, files.paths[at], UINT64_MAX)
                     : min_u64(files.sizes[at], durable.len));
}

void cl_damage_sealed(struct cl_node *node)
{
    struct cl_files files;
    cl_harm_review(node->cluster);
    cl_files_find(node, "data.evts", &files);
    if (files.count < 2)
        return;
    struct prng *prng = cl_prng(node->cluster, CL_ROT);
    uint64_t at = prng_below(prng, files.count - 1);
    rot(node, prng, files.paths[at], false, files.sizes[at]);
}

void cl_damage_near_end(struct cl_node *node)
{
    struct cl_files files;
    struct sim_disk *disk = node->node.disk;
    cl_files_find_log(node, &files);
    if (files.count == 0)
        return;
    struct harm harm = {.len = 1};
    snprintf(harm.path, sizeof harm.path, "%s", files.paths[files.count - 1]);
    uint64_t next = cl_last_batch(node, harm.path, UINT64_MAX);
    uint64_t at = cl_last_batch(node, harm.path, next);
    while (at > 0 && at + BATCH_MARK_BYTES == next) { /* it has no records */
        next = at;
        at = cl_last_batch(node, harm.path, next);
    }
    if (at == 0)
        return;
    harm.offset = at + BATCH_MARK_BYTES;
    cl_harm_set_extent(node, &harm, true);
    sim_disk_flip(disk, harm.path, harm.offset, 1);
    harm.bytes[0] = sim_disk_peek(disk, harm.path).ptr[harm.offset];
    trace_line(&node->cluster->trace, "n%u: records before its last batch are damaged",
               node->index);
    cl_harm_add(node, &harm);
    node->cluster->totals.rots++;
}

static void rot(struct cl_node *node, struct prng *prng, const char *path, bool newest,
                uint64_t end)
{
    struct cluster *cluster = node->cluster;
    struct sim_disk *disk = node->node.disk;
    if (end == 0)
        return; /* nothing of it is durable */
    struct harm harm = {.offset = prng_below(prng, end)};
    snprintf(harm.path, sizeof harm.path, "%s", path);
    cl_harm_set_extent(node, &harm, newest);
    if (!cl_harm_is_allowed(node, &harm))
        return;
    uint64_t len = prng_chance(prng, 500000) ? 1 : prng_range(prng, 1, 600);
    struct span file = sim_disk_peek(disk, path);
    uint64_t source = UINT64_MAX; /* none: noise */
    if (prng_chance(prng, 300000)) {
        /* A piece that was never written, or one that was meant for another place. */
        harm.offset -= harm.offset % DISK_PIECE_BYTES;
        source = prng_below(prng, file.len) / DISK_PIECE_BYTES * DISK_PIECE_BYTES;
        len = DISK_PIECE_BYTES;
    }
    harm.len = (uint32_t)min_u64(len, end - harm.offset);
    bool zeros = prng_chance(prng, 500000);
    uint32_t same = 0; /* first bytes that happen to be as before */
    for (uint64_t i = 0; i < harm.len; i++) {
        uint8_t mask = (uint8_t)(1 + prng_below(prng, 255));
        uint64_t from = source + i;
        if (source != UINT64_MAX)
            mask = file.ptr[harm.offset + i] ^ (zeros || from >= file.len ? 0 : file.ptr[from]);
        same += mask == 0 && same == i;
        sim_disk_flip(disk, path, harm.offset + i, mask);
    }
    harm.offset += same;
    harm.len -= same;
    if (harm.len == 0)
        return;
    file = sim_disk_peek(disk, path);
    memcpy(harm.bytes, file.ptr + harm.offset, min_u64(harm.len, sizeof harm.bytes));
    trace_line(&cluster->trace, "n%u: rot in %s at %lu, %u bytes of %s", node->index, path,
               harm.offset, harm.len,
               source == UINT64_MAX ? "noise"
               : zeros              ? "zeros"
                                    : "another place");
    cl_harm_add(node, &harm);
    cluster->totals.rots++;
}

/* A torn header proves nothing about the batch before it, so only intact ones count. */
uint64_t cl_last_batch(const struct cl_node *node, const char *path, uint64_t end)
{
    const uint64_t segment = strtoull(path + strlen("segments/"), NULL, 10);
    const uint32_t base = durable_log_salt_base(&node->node.config, segment);
    struct span file = sim_disk_peek_durable(node->node.disk, path);
    struct batch_mark mark;
    uint64_t found = 0;
    file.len = min_u64(file.len, end);
    for (size_t at = 0; (at = batch_find_magic(file, at)) + BATCH_MARK_BYTES <= file.len; at++) {
        if (batch_read_mark(base, at, file.ptr + at, &mark) && mark.bytes <= file.len - at)
            found = at;
    }
    return found;
}

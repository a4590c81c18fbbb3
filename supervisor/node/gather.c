/* Asks the processes for their figures: now and then for `sierradb status`, and whenever somebody
 * wants all figures. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "supervisor/node/internal.h"
#include "supervisor/node/metrics.h"
#include "supervisor/node/usage.h"

/* Each look at a process reads some 20 small files. */
#define LOOKS_MAX 8u
/* Who asks for figures gets them without those of processes that are silent for so long. */
#define SILENT_MS_MAX 500

static uint64_t node_memory(const struct node *node);
static bool all_answered(const struct node *node, uint64_t req_id);
static void answer(struct node *node, const struct awaited_report *awaited);
static void answer_archived(struct node *node, const struct awaited_report *awaited);
static void tell_node(const struct node *node, uint64_t archived_ms, struct buf *text);
static void tell_process(struct metrics_teller *teller, int pid, uint64_t bytes, bool up,
                         unsigned restarts);
static void tell_child(const struct node *node, unsigned number, uint64_t req_id,
                       struct metrics_teller tellers[static 2]);
static unsigned count_silent(const struct node *node, uint64_t req_id);

void gather_ask(struct node *node, uint64_t now_ms)
{
    node->stats_asked_ms = now_ms;
    node->stats_req_id++;
    for (unsigned i = 0; i < node->supervisor.end; i++)
        gather_ask_child(node, i);
}

void gather_ask_child(struct node *node, unsigned number)
{
    struct node_child *child = &node->children[number];
    const struct supervised *c = &node->supervisor.children[number];
    /* One that is silent isn't asked again until it answers: its link's queue must not grow. */
    if (c->state != CHILD_UP || !child->link_up || c->silent)
        return;
    child->stats.asked_id = node->stats_req_id;
    const struct msg_stats_req req = {.req_id = node->stats_req_id,
                                      .node_bytes = c->kind == CHILD_NETD ? node_memory(node) : 0};
    msg_pack_stats_req(link_outbox(child->link), &req);
    supervisor_on_asked(&node->supervisor, number);
}

static uint64_t node_memory(const struct node *node)
{
    uint64_t bytes = usage_unshared_bytes(getpid());
    for (unsigned i = 0; i < node->supervisor.end; i++)
        bytes += report_memory_of(node, i);
    for (unsigned i = 0; i < HELPER_KINDS; i++) {
        struct helper_state helper;
        if (helper_state(node->helpers[i], &helper) && helper.pid != 0)
            bytes += usage_unshared_bytes(helper.pid);
    }
    return bytes;
}

void gather_look(struct node *node)
{
    unsigned looks = 0, count = node->supervisor.end;
    for (unsigned i = 0; i < count && looks < LOOKS_MAX; i++) {
        node->looked_at = (node->looked_at + 1) % count;
        const struct node_child *child = &node->children[node->looked_at];
        struct activity activity;
        if (child->process == NULL || !node->supervisor.children[node->looked_at].patience.owes)
            continue;
        bool known = usage_activity(process_pid(child->process), &activity);
        supervisor_on_look(&node->supervisor, node->looked_at, known ? &activity : NULL);
        looks++;
    }
}

bool gather_begin(struct node *node, uint64_t token, bool is_for_archive)
{
    uint64_t now_ms = node_now_ms();
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        if (node->gathered[i].token != 0)
            continue;
        gather_ask(node, now_ms);
        node->gathered[i] = (struct awaited_report){.token = token,
                                                    .req_id = node->stats_req_id,
                                                    .until_ms = now_ms + SILENT_MS_MAX,
                                                    .is_for_archive = is_for_archive};
        return true;
    }
    return false;
}

uint64_t gather_turn(struct node *node, uint64_t now_ms)
{
    uint64_t next_ms = UINT64_MAX;
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        struct awaited_report awaited = node->gathered[i];
        if (awaited.token == 0 ||
            (now_ms < awaited.until_ms && !all_answered(node, awaited.req_id)))
            continue;
        node->gathered[i].token = 0; /* who gets the answer may ask again at once */
        (awaited.is_for_archive ? answer_archived : answer)(node, &awaited);
    }
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        if (node->gathered[i].token != 0)
            next_ms = min_u64(next_ms, node->gathered[i].until_ms);
    }
    return next_ms;
}

static bool all_answered(const struct node *node, uint64_t req_id)
{
    for (unsigned i = 0; i < node->supervisor.count; i++) {
        const struct child_stats *stats = &node->children[i].stats;
        if (stats->answered_id < req_id && stats->asked_id >= req_id && node->children[i].link_up)
            return false;
    }
    return true;
}

static void answer(struct node *node, const struct awaited_report *awaited)
{
    unsigned count = 3 + HELPER_KINDS + 2 * node->supervisor.count;
    struct metrics_teller *tellers = calloc(count, sizeof *tellers);
    ASSERT(tellers != NULL);
    tellers[0].source = METRICS_NODE;
    tellers[2].source = METRICS_ARCHIVE;
    tell_node(node, archive_print_stats(node, &tellers[2].text), &tellers[0].text);
    snprintf(tellers[1].label, sizeof tellers[1].label, "supervisor");
    tell_process(&tellers[1], getpid(), usage_unshared_bytes(getpid()), true, 0);
    for (unsigned i = 0; i < node->supervisor.count; i++) {
        if (!node->supervisor.children[i].released)
            tell_child(node, i, awaited->req_id, &tellers[3 + 2 * i]);
    }
    for (unsigned i = 0; i < HELPER_KINDS; i++) {
        struct metrics_teller *teller = &tellers[count - HELPER_KINDS + i];
        struct helper_state helper;
        if (!helper_state(node->helpers[i], &helper))
            continue;
        snprintf(teller->label, sizeof teller->label, "%s", helper.name);
        tell_process(teller, helper.pid, usage_unshared_bytes(helper.pid),
                     helper.pid != 0 && !helper.silent, helper.restarts);
    }
    struct buf text = {0}, reply = {0};
    metrics_print(tellers, count, &text);
    msg_pack_metrics_reply(&reply, &(struct msg_metrics_reply){.text = buf_span(&text)});
    control_answer(node->control, awaited->token, buf_span(&reply));
    for (unsigned i = 0; i < count; i++)
        buf_release(&tellers[i].text);
    free(tellers);
    buf_release(&text);
    buf_release(&reply);
}

static void answer_archived(struct node *node, const struct awaited_report *awaited)
{
    struct buf reply = {0};
    archive_answer(node, awaited->req_id, &reply);
    control_answer(node->control, awaited->token, buf_span(&reply));
    buf_release(&reply);
}

static void tell_node(const struct node *node, uint64_t archived_ms, struct buf *text)
{
    const struct split_disk disk = datadir_measure_disk(node->config->dir);
    struct stat backup = {0};
    struct buf path = {0};
    buf_printf(&path, "%s/last-backup", node->config->dir);
    buf_append_zeros(&path, 1);
    if (stat((const char *)path.ptr, &backup) != 0)
        backup.st_mtim = (struct timespec){0};
    buf_release(&path);
    buf_printf(
        text,
        "version_%s 1\nready %d\nstarted_us %lu\ndisk_free_bytes %lu\n"
        "disk_size_bytes %lu\nbackup_us %lu\n",
        SIERRADB_VERSION, report_is_ready(node), node->age_ms * 1000, disk.free_bytes,
        disk.size_bytes,
        max_u64((uint64_t)backup.st_mtim.tv_sec * 1000000 + (uint64_t)backup.st_mtim.tv_nsec / 1000,
                archived_ms * 1000));
    splitter_print_stats(node->splitter, text);
}

static void tell_process(struct metrics_teller *teller, int pid, uint64_t bytes, bool up,
                         unsigned restarts)
{
    teller->source = METRICS_PROCESS;
    buf_printf(&teller->text, "up %d\nrestarts %u\n", up, restarts);
    if (pid == 0)
        return;
    struct usage usage = usage_of(pid);
    buf_printf(&teller->text, "rss_bytes %lu\nopen_fds %lu\ncpu_us %lu\n", bytes, usage.open_fds,
               usage.cpu_us);
}

/* What the kernel knows of it, and what it says itself. */
static void tell_child(const struct node *node, unsigned number, uint64_t req_id,
                       struct metrics_teller tellers[static 2])
{
    const struct supervised *c = &node->supervisor.children[number];
    const struct node_child *child = &node->children[number];
    bool up = child->stats.answered_id >= req_id;
    supervised_name(c, tellers[0].label);
    tell_process(&tellers[0], child->process != NULL ? process_pid(child->process) : 0,
                 report_memory_of(node, number), up, c->restarts);
    tellers[1].source = c->kind == CHILD_NETD ? METRICS_NETD : METRICS_BUCKET;
    snprintf(tellers[1].label, sizeof tellers[1].label, "%u", c->index);
    if (up)
        buf_append_span(&tellers[1].text, buf_span(&child->stats.text));
    else if (c->kind == CHILD_NETD) /* which tells of all problems otherwise */
        buf_printf(&tellers[1].text, "problem_process_down %u\n", count_silent(node, req_id));
}

static unsigned count_silent(const struct node *node, uint64_t req_id)
{
    unsigned count = 0;
    for (unsigned i = 0; i < node->supervisor.count; i++)
        count +=
            node->children[i].stats.answered_id < req_id && !node->supervisor.children[i].released;
    return count;
}

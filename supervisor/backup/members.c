/* Looks for members of the store that still run, and decides which former members the restored node
 * waits for. A *survey* asks archived for an archive's list of members, and for a fingerprint of
 * its objects. The node's roll call asks who runs at each member's address.
 *
 * An empty node knows only network.peers, but its store may have had further members. Three sources
 * name them: the archive's list, the lists in backups, and the voters in the logs. The voters have
 * no addresses, but older archives have nothing else.
 *
 * The node dials every known address, and one running member refuses the restore. A restore
 * *replaces* its source if it is from the node's own archive, if the node waits for that archive,
 * if a member waits to join, or if --lost is given. Then it also needs all of this:
 *
 * 1. Each member beyond network.peers answers that it is empty, or is silent and named in --lost. A
 *    removed member may be silent, unless it still has a vote.
 * 2. Nobody with another secret answers at a member's address. Removed members without a vote, and
 *    those of earlier generations, are *former* ones: their addresses may have other uses by now.
 * 3. The node's own archive hasn't changed for three intervals, nor during the download.
 * 4. If the cluster began with several nodes, and one of them waits, this node isn't a single one.
 *
 * A single node listens for no members, and writes nothing while it is idle. So the restore only
 * warns of it, and that node reports the new generation (archived/ship/lookout.h).
 *
 * Any other restore makes a copy, such as a staging system, whose source may go on running.
 *
 * `node` is the running, empty node; it *waits* if its archive has kept it from beginning a store.
 * The nodes of network.peers have the indexes below its node_count. A `hindrance` is the node's
 * reason why it can't listen for other members. The interval is archive.interval_ms. */
#include "supervisor/backup/members.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/clock.h"
#include "common/generation.h"
#include "proto/roster_records.h"
#include "supervisor/node/first_start.h"
#include "supervisor/operator/control_client.h"
#include "supervisor/operator/tasks.h"

/* The time of rule 3 is bounded: a storage tells times only in seconds, and nobody should wait for
 * a very long interval. */
#define QUIET_INTERVALS 3U
#define QUIET_MS_MIN    2000U
#define QUIET_MS_MAX    30000U
#define SURVEY_PAUSE_MS 1000U
/* A node that has just been started answers within this time. */
#define START_MS_MAX     5000U
#define ROLL_CALL_MS_MAX 120000U
#define POLL_MS          50U

#define REJOIN                                                                                     \
    "If the cluster still works, it needs no restore. " FIRST_START_REPLACE ". If it doesn't "     \
    "work, rescue what is left (docs/operate/backup.md#disasters).\n"

/* The state of one call of members_check. */
struct check {
    struct source_members *members;
    const struct member *node;
    struct config *config;
    struct buf addresses;           /* node_entry records of all addresses to dial */
    struct buf present;             /* the same records, without former members */
    struct roster list;             /* the list that the restored node may take */
    uint64_t node_count;            /* the node.count of that list's bootstrap */
    bool is_needed[NODE_COUNT_MAX]; /* the nodes to which rule 1 applies */
    /* The results of the last roll call. */
    bool is_empty[NODE_COUNT_MAX];
    struct buf presences, hindrance;
};

static bool find_members(struct check *check, const struct source *sources, size_t count);
static bool is_own_archive(const struct check *check, uint64_t *ret_generation);
static bool survey(const struct check *check, const char *url, uint64_t generation, bool with_later,
                   struct buf *surveys);
static void take_surveys(struct check *check, struct span surveys);
static void take_list(struct check *check, const struct roster *list, uint64_t node_count);
static void add_address(struct buf *records, uint32_t node, const struct roster_entry *entry);
static bool check_members(struct check *check);
static bool call_roll(struct check *check);
static bool judge_answers(struct check *check);
static unsigned name_missing(const struct check *check, struct buf *nodes);
static bool choose_awaited(struct check *check);
static bool check_peers_are_named(const struct check *check);
static bool check_quiet(struct check *check, struct buf *surveys, uint64_t generation);

bool members_check(struct source_members *members, const struct member *node, struct config *config,
                   const struct source *sources, size_t count)
{
    struct check check = {.members = members, .node = node, .config = config};
    struct buf surveys = {0};
    uint64_t generation = GENERATION_NONE;
    const bool is_own = is_own_archive(&check, &generation);
    members->replaces = is_own || node->is_waiting || node->has_lost;
    /* The operator may have turned to a backup because the node's archive is out of reach. */
    const bool has_archive = is_own || (node->is_waiting && node->url[0] != '\0');
    const bool has_surveys = has_archive && survey(&check, node->url, generation, true, &surveys);
    if (has_archive && !is_own && !has_surveys)
        fprintf(stderr, "sierradb: warning: it is unknown whether a store still writes to %s\n",
                node->url);
    take_surveys(&check, buf_span(&surveys));
    const bool is_safe = (is_own ? has_surveys : find_members(&check, sources, count)) &&
                         check_members(&check) && check_peers_are_named(&check) &&
                         (!has_surveys || check_quiet(&check, &surveys, generation));
    if (is_safe && !members->is_checked && check.present.len == 0 && check.node_count <= 1)
        fprintf(stderr, "sierradb: warning: it is unknown whether the source's store still runs: "
                        "a single node can't be asked. Make sure that it is stopped for good, or "
                        "let no client write to both. Two stores would acknowledge the same "
                        "versions.\n");
    members->is_checked = true;
    buf_release(&surveys);
    buf_release(&check.addresses);
    buf_release(&check.present);
    buf_release(&check.presences);
    buf_release(&check.hindrance);
    roster_release(&check.list);
    return is_safe;
}

/* --- Who the members are --- */

/* Returns the same text for two names of one directory. The caller frees it. */
static char *identify(struct config *config, const char *url, uint64_t *ret_generation)
{
    if (!tasks_set_url(config, url, ret_generation))
        return NULL;
    char *path = realpath(config->archive.url, NULL);
    return path != NULL ? path : strdup(config->archive.url);
}

static bool is_own_archive(const struct check *check, uint64_t *ret_generation)
{
    uint64_t generation, ignored;
    if (check->members->url == NULL || check->node->url[0] == '\0')
        return false;
    char *source = identify(check->config, check->members->url, &generation);
    char *own = identify(check->config, check->node->url, &ignored);
    const bool is_own = source != NULL && own != NULL && strcmp(source, own) == 0;
    free(source);
    free(own);
    if (is_own)
        *ret_generation = generation;
    return is_own;
}

/* Replaces *surveys. A generation in the URL comes before `generation`. */
static bool survey(const struct check *check, const char *url, uint64_t generation, bool with_later,
                   struct buf *surveys)
{
    struct msg_archive_task task = {.task = ARCHIVE_TASK_SURVEY, .with_later = with_later};
    if (!tasks_set_url(check->config, url, &task.generation))
        return false;
    if (task.generation == GENERATION_NONE)
        task.generation = generation;
    return tasks_ask(check->config, &task, surveys) == EXIT_SUCCESS;
}

/* Finds the members of a source other than the node's own archive. */
static bool find_members(struct check *check, const struct source *sources, size_t count)
{
    if (check->members->url != NULL) {
        struct buf surveys = {0};
        const bool is_read = survey(check, check->members->url, GENERATION_NONE, false, &surveys);
        take_surveys(check, buf_span(&surveys));
        buf_release(&surveys);
        return is_read;
    }
    struct roster list = {0};
    for (size_t i = 0; i < count; i++)
        roster_merge(&list, &sources[i].meta->roster);
    take_list(check, &list, sources[0].meta->node_count);
    roster_release(&list);
    return true;
}

/* The first survey is of the generation that has the requested one's members. */
static void take_surveys(struct check *check, struct span surveys)
{
    struct rec_archive_survey one;
    struct rec_archive_members members;
    uint64_t first = GENERATION_NONE;
    while (rec_next_archive_survey(&surveys, &one) == ERR_OK) {
        struct roster list = {0};
        first = first == GENERATION_NONE ? one.generation : first;
        if (one.problem.len > 0 && !check->members->has_fingerprint)
            fprintf(stderr, "sierradb: warning: %.*s\n", (int)one.problem.len,
                    (const char *)one.problem.ptr);
        if (rec_next_archive_members(&one.members, &members) != ERR_OK)
            continue;
        roster_take_records(&list, members.nodes);
        if (one.generation >= first) {
            take_list(check, &list, members.node_count);
        } else {
            for (uint32_t node = 0; node < list.count; node++)
                add_address(&check->addresses, node, &list.entries[node]);
        }
        roster_release(&list);
    }
}

/* The lists of different generations can't be merged, since each restore resets the versions. The
 * restored node may take the first one. */
static void take_list(struct check *check, const struct roster *list, uint64_t node_count)
{
    if (check->list.count == 0) {
        roster_merge(&check->list, list);
        check->node_count = node_count;
    }
    for (uint32_t node = 0; node < list->count; node++) {
        const struct roster_entry *entry = &list->entries[node];
        check->is_needed[node] |= entry->listed && !entry->removed;
        add_address(&check->addresses, node, entry);
        if (!entry->removed || check->members->voters[node])
            add_address(&check->present, node, entry);
    }
}

static void add_address(struct buf *records, uint32_t node, const struct roster_entry *entry)
{
    if (entry->listed && entry->address[0] != '\0')
        rec_pack_node_entry(
            records, &(struct rec_node_entry){.node = node, .address = span_str(entry->address)});
}

/* --- What they answer --- */

/* The nodes of network.peers have answered in their sessions with this node (archive.c). */
static bool check_members(struct check *check)
{
    const uint64_t until_ms = clock_monotonic_ms() + START_MS_MAX;
    bool has_others = false;
    for (uint32_t node = 0; node < NODE_COUNT_MAX; node++) {
        check->is_needed[node] = node >= check->node->node_count &&
                                 (check->is_needed[node] || check->members->voters[node]);
        has_others |= check->is_needed[node];
    }
    if (!has_others && check->addresses.len == 0)
        return true;
    struct buf missing = {0};
    bool is_safe;
    unsigned count;
    do {
        is_safe = call_roll(check) && judge_answers(check) && choose_awaited(check);
        count = is_safe && check->members->replaces ? name_missing(check, &missing) : 0;
    } while (count > 0 && check->addresses.len > 0 && clock_monotonic_ms() < until_ms &&
             usleep(10 * POLL_MS * 1000) == 0);
    if (count > 0)
        fprintf(stderr,
                "sierradb: the store also had the node%s %.*s, which may still have its data and "
                "take appends: %s.\n" REJOIN
                "Only if you are sure that %s lost or stopped for good, add --lost %.*s.\n",
                count > 1 ? "s" : "", (int)missing.len, (char *)missing.ptr,
                check->list.count > 0 ? "no reply says otherwise" : "the source has no addresses",
                count > 1 ? "these are" : "it is", (int)missing.len, (char *)missing.ptr);
    buf_release(&missing);
    return is_safe && count == 0;
}

static size_t count_unanswered(struct span addresses, struct span presences)
{
    struct rec_node_entry entry;
    struct rec_presence presence;
    size_t unanswered = 0;
    while (rec_next_node_entry(&addresses, &entry) == ERR_OK)
        unanswered += rec_next_presence(&presences, &presence) != ERR_OK;
    return unanswered;
}

static bool call_roll(struct check *check)
{
    struct control_client *control;
    struct msg answer;
    struct span refusal;
    struct msg request = {
        .tag = TAG_reload_req,
        .u.reload_req = {.only_asks = true, .members = buf_span(&check->addresses)}};
    uint64_t *id = &request.u.reload_req.roll_call;
    while (*id == 0)
        ASSERT(getrandom(id, sizeof *id, 0) == sizeof *id);
    if (control_client_open(check->config, &control) != ERR_OK)
        return false;
    const uint64_t until_ms = clock_monotonic_ms() + ROLL_CALL_MS_MAX;
    bool is_answered;
    while (!(is_answered = control_client_try(control, &request, &answer, &refusal)) &&
           span_equal(refusal, span_str(ARCHIVE_STILL_ASKING)) && clock_monotonic_ms() < until_ms)
        usleep(POLL_MS * 1000);
    const struct msg_reload_reply *reply = &answer.u.reload_reply;
    if (is_answered && count_unanswered(buf_span(&check->addresses), reply->presences) > 0) {
        is_answered = false;
        refusal = span_str("the node couldn't ask the other members: see its log");
    }
    check->presences.len = check->hindrance.len = 0;
    if (is_answered) {
        buf_append_span(&check->presences, reply->presences);
        buf_append_span(&check->hindrance, reply->hindrance);
    } else {
        fprintf(stderr, "sierradb: %.*s\n", (int)refusal.len, (const char *)refusal.ptr);
    }
    control_client_close(control);
    return is_answered;
}

/* Whether an answer counts. At a former member's address, only PRESENCE_RUNS does. */
static bool counts(const struct check *check, const struct rec_presence *presence)
{
    struct rec_node_entry entry;
    for (struct span list = buf_span(&check->present);
         rec_next_node_entry(&list, &entry) == ERR_OK;) {
        if (span_equal(entry.address, presence->address))
            return true;
    }
    return presence->answer == PRESENCE_RUNS;
}

/* Returns false, with a message on stderr, if some address has given this answer. */
static bool has_none(const struct check *check, enum presence answer, const char *what)
{
    struct rec_presence presence;
    bool has_none = true;
    for (struct span list = buf_span(&check->presences);
         rec_next_presence(&list, &presence) == ERR_OK;) {
        if (presence.answer != answer || !counts(check, &presence))
            continue;
        fprintf(stderr, "sierradb: at %.*s, the address of node %lu, %s\n",
                (int)presence.address.len, (const char *)presence.address.ptr, presence.node, what);
        has_none = false;
    }
    return has_none;
}

static bool judge_answers(struct check *check)
{
    struct rec_presence presence;
    for (struct span list = buf_span(&check->presences);
         rec_next_presence(&list, &presence) == ERR_OK;) {
        const bool is_empty =
            presence.answer == PRESENCE_WAITS || presence.answer == PRESENCE_EMPTY_MEMBER;
        if (!is_empty || presence.node >= NODE_COUNT_MAX || !counts(check, &presence))
            continue;
        check->is_empty[presence.node] = true;
        check->members->replaces |= check->is_needed[presence.node];
    }
    if (has_none(check, PRESENCE_RUNS, "a node of the store still runs with its data") &&
        (!check->members->replaces ||
         has_none(check, PRESENCE_STRANGER,
                  "somebody answers who doesn't have this node's cluster.secret and "
                  "cluster.name, and who may be that node")))
        return true;
    fprintf(stderr, "A restore would make a second store beside it. " REJOIN);
    return false;
}

static void name_node(struct buf *nodes, uint32_t node)
{
    buf_printf(nodes, "%s%u", nodes->len > 0 ? "," : "", node);
}

/* Replaces *nodes by those that break rule 1, and returns their number. */
static unsigned name_missing(const struct check *check, struct buf *nodes)
{
    unsigned count = 0;
    nodes->len = 0;
    for (uint32_t node = 0; node < NODE_COUNT_MAX; node++) {
        if (check->is_needed[node] && !check->is_empty[node] && !check->node->lost[node]) {
            name_node(nodes, node);
            count++;
        }
    }
    return count;
}

/* Chooses the members that the restored node waits for. A store that is restored onto another
 * number of nodes than it was bootstrapped with leaves its members behind. The entries are of
 * version 0, so that every join replaces them. */
static bool choose_awaited(struct check *check)
{
    struct roster *awaited = &check->members->awaited;
    const bool has_list = check->list.count > 0;
    const bool keeps_members =
        has_list ? check->node_count == check->node->node_count : check->hindrance.len == 0;
    roster_release(awaited);
    for (uint32_t node = 0; node < NODE_COUNT_MAX && check->members->replaces && keeps_members;
         node++) {
        const struct roster_entry *old = roster_find(&check->list, node);
        struct roster_entry entry = {.listed = true};
        /* A voter that the list lacks has joined after the list's last upload. */
        const bool is_member = old != NULL ? !old->removed : check->members->voters[node];
        if (!check->is_needed[node] || !is_member)
            continue;
        if (old != NULL)
            memcpy(entry.address, old->address, sizeof entry.address);
        roster_take(awaited, node, &entry);
    }
    if (awaited->count == 0 || check->hindrance.len == 0)
        return true;
    fprintf(stderr,
            "sierradb: the store is a cluster, but this node can't listen for its other members: "
            "%.*s",
            (int)check->hindrance.len, (char *)check->hindrance.ptr);
    return false;
}

/* Rule 4. A node that has replaced node 0 has one peer, and so the settings of a single node. */
static bool check_peers_are_named(const struct check *check)
{
    bool strands = false;
    for (uint32_t node = 0; node < NODE_COUNT_MAX; node++)
        strands |= check->is_needed[node] && check->is_empty[node] && !check->node->lost[node];
    if (!strands || check->node->node_count > 1 || check->node_count <= 1)
        return true;
    fprintf(stderr,
            "sierradb: the cluster began with %lu nodes, but this node has the settings of a "
            "single one, which the waiting members could never rejoin. Start the nodes 0 to %lu "
            "with all their addresses in network.peers, and run this command again. They were "
            "last at:\n  --peers ",
            check->node_count, check->node_count - 1);
    for (uint32_t node = 0; node < check->node_count; node++) {
        const struct roster_entry *entry = roster_find(&check->list, node);
        fprintf(stderr, "%s%s", node > 0 ? "," : "",
                entry != NULL && entry->address[0] != '\0' ? entry->address : "HOST:PORT");
    }
    fprintf(stderr, "\nTo restore a single node instead, name all others in --lost.\n");
    return false;
}

/* --- Whether somebody writes --- */

/* Rule 3. The first call waits until the newest object is quiet_ms old, or the archive has been
 * watched that long. A later call, after the download, only compares the fingerprint. */
static bool check_quiet(struct check *check, struct buf *surveys, uint64_t generation)
{
    struct source_members *members = check->members;
    const uint64_t quiet_ms =
        min_u64(max_u64(QUIET_INTERVALS * check->node->interval_ms, QUIET_MS_MIN), QUIET_MS_MAX);
    const uint64_t begun_ms = clock_monotonic_ms();
    const bool is_first = !members->has_fingerprint;
    for (bool has_waited = false;; has_waited = true) {
        struct rec_archive_survey one;
        struct rec_archive_survey newest = {.idle_ms = UINT64_MAX};
        uint64_t fingerprint = 0;
        for (struct span list = buf_span(surveys);
             rec_next_archive_survey(&list, &one) == ERR_OK;) {
            fingerprint += one.fingerprint;
            newest = one.idle_ms < newest.idle_ms ? one : newest;
        }
        if (members->has_fingerprint && fingerprint != members->fingerprint) {
            fprintf(stderr,
                    "sierradb: a store still writes to %s/%s, and a restore would make a second "
                    "one beside it. Find its nodes, and keep that store or stop it for good.\n",
                    check->node->url, generation_name(newest.generation).text);
            return false;
        }
        members->has_fingerprint = true;
        members->fingerprint = fingerprint;
        const uint64_t idle_ms = max_u64(newest.idle_ms, clock_monotonic_ms() - begun_ms);
        if (!is_first || idle_ms >= quiet_ms)
            return true;
        if (!has_waited && quiet_ms - idle_ms > QUIET_MS_MIN)
            fprintf(stderr, "sierradb: waiting %lu s to see that no store writes to the archive\n",
                    (quiet_ms - idle_ms + 999) / 1000);
        usleep((useconds_t)min_u64(quiet_ms - idle_ms, SURVEY_PAUSE_MS) * 1000);
        if (!survey(check, check->node->url, generation, true, surveys))
            return false;
    }
}

/* --- The result --- */

/* Puts the awaited members into the restored meta.json. The file is that of node 0 until the node
 * takes it, and adds its own entry and those of network.peers (meta_make_member). */
void members_put_list(const struct source_members *members, struct meta *meta)
{
    roster_release(&meta->roster);
    roster_merge(&meta->roster, &members->awaited);
    if (members->awaited.count > 0)
        roster_take(&meta->roster, 0, &(struct roster_entry){.listed = true});
    meta->directory = 0;
    meta_on_roster(meta);
}

void members_print(const struct source_members *members)
{
    struct buf awaited = {0};
    struct buf voters = {0};
    unsigned voter_count = 0;
    for (uint32_t node = 0; node < NODE_COUNT_MAX; node++) {
        if (roster_find(&members->awaited, node) != NULL)
            name_node(&awaited, node);
        if (members->voters[node])
            name_node(&voters, node);
        voter_count += members->voters[node];
    }
    if (awaited.len > 0)
        printf("These members rejoin when they run with empty data directories: %.*s. Remove any "
               "that won't with `sierradb cluster remove`.\n",
               (int)awaited.len, (char *)awaited.ptr);
    else if (!members->replaces && voter_count > 1)
        printf("This is a separate store from the cluster of the nodes %.*s. If that still runs, "
               "let no client write to both. A cluster that has lost a node needs no restore: see "
               "docs/operate/cluster.md#lost-nodes.\n",
               (int)voters.len, (char *)voters.ptr);
    buf_release(&awaited);
    buf_release(&voters);
}

/* Writes the notes of `sierradb cluster status` on zones. There is at most one note of each kind:
 *
 * 1. This node's zone isn't in the membership list yet, or cluster.leader_zone has no effect.
 * 2. Some nodes have no zone, so placement ignores all zones.
 * 3. A zone is *vital*: it has at least half of some bucket's voters, so its loss ends the
 *    quorum. */
#include "netd/cluster/zone_notes.h"

/* More nodes or zones than this are only counted. */
#define NAMED_MAX 8U

static void note_missing(const struct roster *roster, struct buf *text);
static void note_leader_zone(const struct cluster_view *view, const char *zone, struct buf *text);
static void note_quorums(const struct cluster_view *view, struct buf *text);
static uint32_t count_zones(const struct roster *roster);
static bool find_vital(const struct cluster_view *view, const struct view_bucket *bucket,
                       bool *vital);

void zone_notes_pack(const struct cluster_view *view, const struct config *config, struct span wait,
                     struct buf *out)
{
    struct buf text = {0};
    if (wait.len > 0)
        buf_printf(&text, "node %u can't announce its zone %s yet: %.*s", config->node.index,
                   config->node.zone, (int)wait.len, (const char *)wait.ptr);
    else if (config->cluster.leader_zone[0] != '\0' && config_has_others(config))
        note_leader_zone(view, config->cluster.leader_zone, &text);
    view_pack_line(&text, out);
    if (view->roster != NULL && count_zones(view->roster) > 0) {
        note_missing(view->roster, &text);
        view_pack_line(&text, out);
        note_quorums(view, &text);
        view_pack_line(&text, out);
    }
    buf_release(&text);
}

static bool stays(const struct roster_entry *entry)
{
    return entry->listed && !entry->removed;
}

static void note_missing(const struct roster *roster, struct buf *text)
{
    struct buf names = {0};
    uint32_t count = 0;
    for (uint32_t node = 0; node < roster->count; node++) {
        const struct roster_entry *entry = &roster->entries[node];
        if (stays(entry) && entry->zone[0] == '\0' && count++ < NAMED_MAX)
            buf_printf(&names, "%s%u", count > 1 ? ", " : "", node);
    }
    if (count > NAMED_MAX)
        buf_printf(&names, " and %u more", count - NAMED_MAX);
    if (count > 0)
        buf_printf(text, "%s %.*s %s no zone: placement ignores zones until all have node.zone",
                   count == 1 ? "node" : "nodes", (int)names.len, (char *)names.ptr,
                   count == 1 ? "has" : "have");
    buf_release(&names);
}

static void note_leader_zone(const struct cluster_view *view, const char *zone, struct buf *text)
{
    for (uint32_t i = 0; i < view->node_count; i++) {
        const struct rec_report_node *node = &view->nodes[i];
        if (node->removed == 0 && node->preferred != 0 && span_equal(node->zone, span_str(zone)))
            return;
    }
    buf_printf(text,
               "cluster.leader_zone has no effect: no node has %s as both its node.zone and its "
               "cluster.leader_zone",
               zone);
}

static void note_quorums(const struct cluster_view *view, struct buf *text)
{
    const struct roster *roster = view->roster;
    const uint32_t zones = count_zones(roster);
    bool vital[NODE_COUNT_MAX] = {0};
    uint32_t buckets = 0;
    for (uint32_t i = 0; zones > 1 && i < view->bucket_count; i++)
        buckets += find_vital(view, &view->buckets[i], vital);
    if (buckets == 0)
        return;
    buf_printf(text, "%u of %u buckets would lose the quorum if zone", buckets, view->bucket_count);
    uint32_t named = 0;
    for (uint32_t node = 0; node < roster->count; node++) {
        if (vital[node] && named++ < NAMED_MAX)
            buf_printf(text, "%s%s", named > 1 ? " or " : " ", roster->entries[node].zone);
    }
    if (named > NAMED_MAX)
        buf_printf(text, " or %u more", named - NAMED_MAX);
    buf_printf(text, " fails");
    if (zones == 2 && roster_is_zoned(roster))
        buf_printf(text, ": it takes three zones to survive the loss of any one");
    else if (view->moving.copies > 0)
        buf_printf(text, ": replicas are still moving");
}

/* Returns the first node of this node's zone, which stands for the zone. */
static uint32_t first_of_zone(const struct roster *roster, uint32_t node)
{
    uint32_t first = 0;
    while (first < node && !roster_share_zone(roster, first, node))
        first++;
    return first;
}

/* Counts the zones of the nodes that stay, but only up to 3. */
static uint32_t count_zones(const struct roster *roster)
{
    uint32_t found[3];
    uint32_t count = 0;
    for (uint32_t node = 0; node < roster->count && count < 3; node++) {
        bool is_new = stays(&roster->entries[node]) && roster->entries[node].zone[0] != '\0';
        for (uint32_t i = 0; i < count; i++)
            is_new &= !roster_share_zone(roster, found[i], node);
        if (is_new)
            found[count++] = node;
    }
    return count;
}

static bool find_vital(const struct cluster_view *view, const struct view_bucket *bucket,
                       bool *vital)
{
    const struct rec_report_replica *replicas = &view->replicas[bucket->first];
    bool found = false;
    for (uint32_t i = 0; i < bucket->count; i++) {
        const uint32_t node = (uint32_t)replicas[i].node;
        uint32_t voters = 0;
        uint32_t inside = 0;
        for (uint32_t k = 0; k < bucket->count; k++) {
            if (replicas[k].voteless != 0)
                continue;
            voters++;
            inside += roster_share_zone(view->roster, node, (uint32_t)replicas[k].node);
        }
        if (replicas[i].voteless != 0 || 2 * inside < voters)
            continue;
        vital[first_of_zone(view->roster, node)] = true;
        found = true;
    }
    return found;
}

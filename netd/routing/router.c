/* All buckets: replicas come and go, and each turn sends what waits. */
#include "netd/routing/internal.h"

#include <stdlib.h>

#include "common/placement.h"
#include "proto/names.h"

/* So many appends gain too little by waiting for more: they leave even if other frames are at work,
 * and are stored while those wait for the disk. */
#define LARGE_FRAME_APPENDS 80u

static void init_route(struct router *router, struct route *route, uint32_t bucket);
static void drop_target(struct target *target);
static void add_target(struct route *route, const struct router_node *node);
static void target_up(struct target *target);
static void target_lost(struct target *target);
static void check_clock(struct router *router);
static uint32_t flush_appends(struct route *route, bool may_work);
static void flush_route(struct route *route);
static uint32_t frames_allowed(struct router *router, uint64_t now_ns);
static void tell_shown(struct route *route);

struct router *router_new(const struct config *config, const struct log *log, uint64_t own_boot,
                          uint32_t processors, const struct router_callbacks *callbacks)
{
    struct router *router =
        calloc(1, sizeof *router + config->bucket.count * sizeof router->routes[0]);
    ASSERT(router != NULL);
    router->config = config;
    router->log = log;
    router->callbacks = *callbacks;
    router->route_count = config->bucket.count;
    frame_limit_init(&router->frame_limit, processors);
    router->gathers = router->route_count == 1;
    /* Unique: no other node has the same number, and this node had another one at each earlier
     * start. */
    router->own_origin = own_boot * 1024 + config->node.index;
    if (config->node.count > 1)
        router->origin = router->own_origin;
    node_clock_init(&router->clock, config);
    router->marks = calloc(config->bucket.count, sizeof *router->marks);
    ASSERT(router->marks != NULL);
    for (uint32_t i = 0; i < router->route_count; i++)
        init_route(router, &router->routes[i], i);
    return router;
}

void router_free(struct router *router)
{
    for (uint32_t i = 0; i < router->route_count; i++) {
        for (uint32_t k = 0; k < router->routes[i].target_count; k++)
            buf_release(&router->routes[i].targets[k].out);
        free(router->routes[i].slots);
        fresh_release(&router->routes[i]);
    }
    far_release(router);
    buf_release(&router->events);
    free(router->marks);
    free(router);
}

static void init_route(struct router *router, struct route *route, uint32_t bucket)
{
    const struct config *config = router->config;
    uint32_t nodes[REPLICAS_MAX];
    *route = (struct route){.router = router, .bucket = bucket, .slot_free = SLOT_NONE, .epoch = 1};
    fresh_init(route);
    route->lane = position_lane(bucket, config->bucket.count);
    route->target_count =
        placement_replicas(bucket, config->node.count, config->replication.factor, nodes);
    for (uint32_t i = 0; i < route->target_count; i++) {
        struct target *target = &route->targets[i];
        *target = (struct target){
            .route = route, .node = nodes[i], .local = nodes[i] == config->node.index};
        if (target->local)
            route->local = target;
    }
}

void router_set_nodes(struct router *router, uint32_t bucket, const struct router_nodes *nodes)
{
    struct route *route = &router->routes[bucket];
    router->origin = router->own_origin;
    for (uint32_t i = 0; i < route->target_count; i++) {
        bool stays = route->targets[i].node == TARGET_VACANT;
        for (uint32_t k = 0; k < nodes->count; k++)
            stays |= nodes->list[k].node == route->targets[i].node;
        if (!stays)
            drop_target(&route->targets[i]);
    }
    for (uint32_t k = 0; k < nodes->count; k++) {
        struct target *target = route_find_target(route, nodes->list[k].node);
        if (target == NULL) {
            add_target(route, &nodes->list[k]);
        } else if (target->near != nodes->list[k].near) {
            target->near = nodes->list[k].near;
            route_follow_best(route);
        }
    }
    while (route->target_count > 0 && route->targets[route->target_count - 1].node == TARGET_VACANT)
        route->target_count--;
}

/* Its place stays, because calls and slots point to the others. */
static void drop_target(struct target *target)
{
    struct route *route = target->route;
    target_lost(target);
    if (target->local)
        route->local = NULL;
    buf_release(&target->out);
    *target = (struct target){.route = route, .node = TARGET_VACANT};
}

static void add_target(struct route *route, const struct router_node *node)
{
    struct target *target = route_find_target(route, TARGET_VACANT);
    if (target == NULL)
        target = &route->targets[route->target_count++];
    ASSERT(route->target_count <= ROUTER_NODES_MAX);
    *target = (struct target){.route = route,
                              .node = node->node,
                              .near = node->near,
                              .local = node->node == route->router->config->node.index};
    route_mark(route);
    if (target->local)
        route->local = target;
    else if (node->alive)
        target_up(target);
}

void router_bucket_state(struct router *router, uint32_t bucket, enum bucket_state state)
{
    struct route *route = &router->routes[bucket];
    log_debug(router->log, "bucket.state", "bucket=%u state=%s", bucket, view_process_name(state));
    route->down = state == BUCKET_DOWN;
    if (route_is_down(route))
        route_expire(route, UINT64_MAX, true);
}

void router_node_state(struct router *router, uint32_t node, bool alive)
{
    for (uint32_t i = 0; i < router->route_count; i++) {
        struct target *target = route_find_target(&router->routes[i], node);
        if (target == NULL || target->local || target->up == alive)
            continue;
        if (alive)
            target_up(target);
        else
            target_lost(target);
    }
}

void router_on_remote(struct router *router, uint32_t node, uint32_t bucket, struct span bytes)
{
    struct target *target =
        bucket < router->route_count ? route_find_target(&router->routes[bucket], node) : NULL;
    struct msg msg;
    while (target != NULL && target->up && bytes.len > 0) {
        enum err err = msg_unpack(&bytes, &msg);
        if (err != ERR_OK) {
            log_warn(router->log, "remote.garbled", "node=%u bucket=%u error=%s", node, bucket,
                     err_name(err));
            return;
        }
        route_on_message(target, &msg);
    }
}

/* The node is asked again after a short rest: its process will be there again, or another replica
 * leads by then. */
void router_remote_lost(struct router *router, uint32_t node, uint32_t bucket)
{
    struct target *target = route_find_target(&router->routes[bucket], node);
    if (target == NULL || target->local || !target->up)
        return;
    target_lost(target);
    target->up = true;
    target->appends_rest_until_ms = target->reads_rest_until_ms = router->now_ms + LOST_REST_MS;
    target->follows_rest_until_ms = router->now_ms + LOST_REST_MS;
    route_follow_best(target->route);
}

void router_local_state(struct router *router, uint32_t bucket, bool up)
{
    struct route *route = &router->routes[bucket];
    if (up) {
        route->down = false;
        target_up(route->local);
    } else if (route->local != NULL) {
        target_lost(route->local);
    }
}

void router_on_local(struct router *router, uint32_t bucket, const struct msg *msg)
{
    route_on_message(router->routes[bucket].local, msg);
}

static void target_up(struct target *target)
{
    target->up = true;
    target->route->joined_ms = target->route->router->now_ms;
    target->appends_rest_until_ms = target->reads_rest_until_ms = 0;
    target->follows_rest_until_ms = target->no_quorum_until_ms = target->silent_until_ms = 0;
    route_follow_best(target->route);
}

static void target_lost(struct target *target)
{
    target->up = false;
    target->out.len = 0;
    route_take_back(target->route, target);
    route_follow_best(target->route);
}

void router_hint(struct router *router, uint32_t bucket, uint64_t leader, uint64_t term)
{
    struct route *route = &router->routes[bucket];
    if (term > route->leader_term && leader != 0)
        route_learn_leader(route, leader, term);
}

void router_set_slow(struct router *router, uint32_t node, uint32_t bucket, bool is_slow)
{
    struct target *target = route_find_target(&router->routes[bucket], node);
    if (target != NULL)
        target->is_slow = is_slow;
}

void router_begin_positions(struct router *router)
{
    router->proposes = true;
    check_clock(router);
}

struct node_clock *router_clock(struct router *router)
{
    return &router->clock;
}

static bool has_waited_for_clocks(const struct router *router)
{
    return router->started_ms != 0 && router->now_ms >= router->started_ms + CLOCK_WAIT_MS_MAX;
}

/* Not at once: this node's clock may be wrong, and the others are about to be heard. */
void router_on_leading(struct router *router)
{
    if (has_waited_for_clocks(router))
        node_clock_waive_majority(&router->clock);
}

void router_await_restore(struct router *router)
{
    router->awaits_restore = true;
}

bool router_awaits_restore(const struct router *router)
{
    bool awaits = router->awaits_restore;
    for (uint32_t i = 0; awaits && i < router->route_count; i++)
        awaits = route_awaits_restore(&router->routes[i]) && route_is_down(&router->routes[i]);
    return awaits;
}

/* The local buckets know what an earlier netd has shown, and other nodes know the time. */
static void check_clock(struct router *router)
{
    if (!router->proposes || router->clock_is_set)
        return;
    struct clock_reading now = router->callbacks.read_clocks(router->callbacks.ctx);
    bool set = node_clock_time_ns(&router->clock, now) != 0;
    for (uint32_t i = 0; set && i < router->route_count; i++) {
        const struct route *route = &router->routes[i];
        set = route->local == NULL || route->told || route->down;
    }
    if (set || has_waited_for_clocks(router))
        router->clock_is_set = router->room_made = true;
}

void router_submit(struct router *router, uint32_t bucket, struct call *call)
{
    ASSERT(bucket < router->route_count);
    /* The coordinator reads for its own calls: it holds no key meanwhile. */
    if (call_is_append(call) && call->msg.u.append_req.conditions.len > 0 &&
        call->msg.u.append_req.deadline == 0)
        far_watch(router, call);
    route_submit(&router->routes[bucket], call);
}

uint64_t router_next_position(struct router *router)
{
    struct clock_reading now = router->callbacks.read_clocks(router->callbacks.ctx);
    return max_u64(max_u64(node_clock_time_ns(&router->clock, now), router->clock.position + 1),
                   POSITION_FLOOR);
}

uint64_t router_reached(const struct router *router, uint32_t bucket)
{
    return router->proposes ? router->routes[bucket].reached : 0;
}

uint64_t router_erasures(const struct router *router)
{
    return router->erasures;
}

bool router_find_leader(struct router *router, uint32_t bucket, uint32_t *ret_node)
{
    struct route *route = &router->routes[bucket];
    const struct target *leader = route->local;
    if (route_has_others(route))
        leader = route->leader != 0 ? route_find_target(route, (uint32_t)route->leader - 1) : NULL;
    if (leader == NULL || !leader->up)
        return false;
    *ret_node = leader->node;
    return true;
}

uint64_t router_now_ms(const struct router *router)
{
    return router->now_ms;
}

void router_cancel(struct router *router, struct call *call)
{
    if (call->list != NULL) {
        struct route *route = &router->routes[call->bucket];
        if (route->reads_wait_ms > 0 && !call_is_append(call))
            impatience_on_given_up(&route->impatience, router->now_ms - call->submitted_ms);
        route_remove(route, call);
    }
    if (call->far != NULL)
        far_forget(call);
}

void router_unfollow(struct router *router, uint32_t bucket, uint32_t partition)
{
    struct route *route = &router->routes[bucket];
    if (route->follow != NULL)
        target_unfollow(route->follow, partition);
}

void router_tell(struct router *router, uint32_t bucket, uint32_t node, const struct msg *msg)
{
    struct target *target = route_find_target(&router->routes[bucket], node);
    if (target != NULL && target->up)
        msg_pack(target_outbox(target), msg);
}

bool router_clock_is_set(const struct router *router)
{
    return router->clock_is_set || !router->proposes;
}

bool router_has_room(const struct router *router, uint32_t bucket)
{
    return router_clock_is_set(router) && route_has_room(&router->routes[bucket]);
}

bool router_take_room_made(struct router *router)
{
    check_clock(router);
    bool made = router->room_made;
    router->room_made = false;
    return made;
}

bool router_is_alone(const struct router *router)
{
    return router->origin == 0;
}

bool router_has_replicas(const struct router *router, uint32_t bucket)
{
    const struct route *route = &router->routes[bucket];
    uint32_t count = 0;
    for (uint32_t i = 0; i < route->target_count; i++)
        count += route->targets[i].node != TARGET_VACANT;
    return count > 1;
}

bool router_bucket_is_up(const struct router *router, uint32_t bucket)
{
    return route_is_up(&router->routes[bucket]);
}

bool router_bucket_is_down(const struct router *router, uint32_t bucket)
{
    return route_is_down(&router->routes[bucket]);
}

bool router_is_gathering(const struct router *router)
{
    return router->gather.waits;
}

void router_flush(struct router *router, uint64_t now_ms, uint64_t now_ns)
{
    router->now_ms = now_ms;
    if (router->started_ms == 0)
        router->started_ms = now_ms;
    if (!router->marked)
        return;
    router->marked = false;
    if (router->lacks_time)
        router_propose_again(router);
    for (struct call *call; (call = router->to_show.first) != NULL;) {
        call_list_remove(call);
        call_list_add(&router->routes[call->bucket].reads, call);
    }
    const uint32_t allowed = frames_allowed(router, now_ns), first = router->first_route;
    uint32_t sent = 0;
    for (uint32_t i = 0; i < router->route_count; i++) {
        struct route *route = &router->routes[(first + i) % router->route_count];
        if (!router->marks[route->bucket])
            continue;
        router->marks[route->bucket] = false;
        if (router->awaits_restore && route_awaits_restore(route)) {
            route_mark(route); /* its calls fail at a tick, unless a leader is heard of first */
            continue;
        }
        if (route->line_is_void && route->frame_pending == 0)
            line_recall(route);
        bool waits = router->gathers && route->frame_pending == 0 &&
                     gather_waits(&router->gather, route->queued_appends, now_ns);
        bool large = route->queued_appends >= LARGE_FRAME_APPENDS;
        if (!waits && route->frame_pending == 0 && route->appends.first != NULL)
            sent += flush_appends(route, large || sent < allowed);
        flush_route(route);
        if (route->appends.first != NULL || route_has_reads(route))
            route_mark(route);
    }
}

/* Returns the number of frames that left. */
static uint32_t flush_appends(struct route *route, bool may_work)
{
    struct router *router = route->router;
    struct target *target =
        may_work && !router->lacks_time ? route_append_target(route, router->now_ms) : NULL;
    if (target != NULL) {
        route_send_frame(route, target);
        router->gather.sent = route->frame_pending;
        router->first_route = route->bucket + 1;
    } else if (route_has_no_quorum(route, router->now_ms)) {
        route_fail_without_quorum(route);
    }
    return target != NULL;
}

void router_hurry(struct router *router, uint32_t bucket)
{
    flush_route(&router->routes[bucket]);
}

static void flush_route(struct route *route)
{
    route->lacks_credit = false;
    if (route_has_reads(route))
        route_send_reads(route);
    if (route->fresh.unasked.first != NULL && fresh_begin_round(route))
        route_send_reads(route);
    for (uint32_t k = 0; k < route->target_count; k++) {
        struct target *target = &route->targets[k];
        if (target->up && !target_flush(target))
            route_take_back(route, target);
    }
}

/* How many further frames of appends may leave now. There is no limit on a node that lacks some
 * bucket: frames are at work on other machines then, and only a bucket's leader can gather them.
 * Nor is there one for a few appends, whose time goes to the disk and not to the CPUs. A frame that
 * takes long waits for a slow disk or a stopped process, and doesn't hold up the others. */
static uint32_t frames_allowed(struct router *router, uint64_t now_ns)
{
    uint64_t open = 0;
    uint32_t working = 0;
    for (uint32_t i = 0; i < router->route_count; i++) {
        const struct route *route = &router->routes[i];
        if (route->local == NULL)
            return UINT32_MAX;
        open += route->frame_pending + route->queued_appends;
        working +=
            route->frame_pending > 0 && router->now_ms - route->frame_sent_ms < WORKING_MS_MAX;
    }
    frame_limit_turn(&router->frame_limit, open, router->stats.frame_appends, now_ns);
    const uint32_t limit = router->frame_limit.frames;
    return open <= 2ULL * limit ? UINT32_MAX : limit - (uint32_t)min_u64(working, limit);
}

void router_tick(struct router *router, uint64_t now_ms)
{
    router->now_ms = now_ms;
    check_clock(router);
    bool all = now_ms >= router->expire_all_at_ms;
    if (all)
        router->expire_all_at_ms = now_ms + EXPIRE_ALL_INTERVAL_MS;
    for (uint32_t i = 0; i < router->route_count; i++) {
        struct route *route = &router->routes[i];
        if (route_is_up(route))
            route->up_ms = now_ms;
        if (route->shown > 0)
            tell_shown(route);
        fresh_tick(route, now_ms);
        credit_tick(&route->credit, now_ms);
        impatience_tick(&route->impatience, route->lacks_credit, now_ms);
        impatience_tick(&route->append_impatience, false, now_ms);
        route_shed(route);
        if (route->target_count > 1) {
            route_take_back_silent(route, now_ms);
            route_follow_best(route);
        }
        if (route_is_down(route))
            route_expire(route, UINT64_MAX, true);
        else
            route_expire(route, now_ms, all);
    }
}

/* Tells the local process how many reads it was spared. */
static void tell_shown(struct route *route)
{
    if (route->local == NULL || !route->local->up)
        return;
    msg_pack_shown(target_outbox(route->local), &(struct msg_shown){.count = route->shown});
    route->shown = 0;
}

void router_get_stats(const struct router *router, struct router_stats *ret_stats)
{
    *ret_stats = router->stats;
    for (uint32_t i = 0; i < router->route_count; i++) {
        ret_stats->queued_appends += router->routes[i].queued_appends;
        ret_stats->queued_bytes += router->routes[i].queued_bytes;
    }
}

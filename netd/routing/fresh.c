/* Works out the `need` of each read (fresh.h). Each reply to a write is noted before the client
 * sees it, in a small hash table of *cells*, by stream and by event id. A read needs its cell's
 * watermark, and a collision only raises that. If a read needs the witness and none is known, it
 * waits for a round.
 *
 * The invariant is that a `need` may be too high, which only delays a read, but is never too low.
 * The one exception is in fresh_on_refusal. WRITE_FORGOTTEN stands for the writes of the netd
 * before this one. */
#include "netd/routing/fresh.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/name_hash.h"
#include "common/partition_map.h"
#include "netd/routing/internal.h"

/* A leader that is cut off steps down within one election timeout, and a replica that hears no
 * leader is in sync for one more. The third is for heartbeats and the drift of clocks. */
#define RECENT_TIMEOUTS 3U
/* The number of cells for all partitions together. They fit the CPU's cache, and far fewer writes
 * are on their way to the local replicas at a time. */
#define CELLS          8192U
#define CELL_COUNT_MIN 4U

/* The state of one partition. Its numbers are watermarks. */
struct fresh_partition {
    struct call question; /* on_told casts this first member to the struct. */
    struct route *route;
    uint64_t told; /* the leader's, from the last round that asked */
    bool is_told;  /* The round has had its reply. */
    bool is_held;  /* The bucket had open prepares then, which a follower may not know yet. */
    bool is_known; /* `all` covers what earlier netds have acknowledged. */
    uint64_t last; /* the highest noted write; reads of the whole partition need it */
    uint64_t all;  /* Every read needs this, whatever its cell says. */
    /* The most that any read has needed. Later reads that a replica answers need it too. Otherwise
     * they could overtake that read, and their connection would see time go back. */
    uint64_t wanted;
    uint64_t raised_ms; /* when `last` last rose */
};

/* A cell has the watermark of the name that was written last (`own`), and the highest of all other
 * names that hash to it. So a read waits for an unrelated write only if two other names have met
 * here within a moment. */
struct fresh_cell {
    uint64_t hash, own, others;
};

/* The partition, and the stream or event, that a read is about. */
struct subject {
    uint64_t *need; /* the field in its request; NULL: it reads the whole bucket */
    struct fresh_partition *partition;
    struct span name; /* a stream's name or an event's id; empty: the whole partition */
};

static struct subject subject_of(struct route *route, struct call *call);
static struct fresh_partition *partition_of(const struct route *route, uint64_t partition);
static struct fresh_cell *cell_of(const struct fresh *fresh,
                                  const struct fresh_partition *partition, uint64_t hash);
static uint64_t need_of_name(const struct fresh *fresh, const struct subject *subject);
static void admit(struct route *route, struct call *call);
static bool needs_round(const struct fresh *fresh, const struct call *call,
                        const struct subject *subject);
static bool shows_recent_write(const struct fresh *fresh, const struct call *call);
static void pass(struct route *route, struct call *call, const struct subject *subject);
static void pass_unbound(struct route *route, struct call_list *list);
static void on_told(struct call *question, const struct msg *reply);
static void end_round(struct route *route);
static void note_append(struct route *route, const struct msg_append_req *req,
                        const struct msg_append_reply *reply);
static void note_parts(struct route *route, struct span parts);
static void note_deliveries(struct route *route, struct span events);
static void note_name(struct fresh *fresh, const struct fresh_partition *partition,
                      struct span name, uint64_t watermark);
static void raise_last(struct route *route, struct fresh_partition *partition, uint64_t watermark);
static void note_write(struct target *target, enum write_kind kind);

void fresh_init(struct route *route)
{
    const struct config *config = route->router->config;
    const uint32_t slots = slot_count_bound(config->bucket.count, config->partition.count);
    struct fresh *fresh = &route->fresh;
    *fresh = (struct fresh){.cell_count = CELL_COUNT_MIN};
    while (2 * fresh->cell_count * config->partition.count <= CELLS)
        fresh->cell_count *= 2;
    fresh->partitions = calloc(slots, sizeof *fresh->partitions);
    fresh->cells = calloc((size_t)slots * fresh->cell_count, sizeof *fresh->cells);
    ASSERT(fresh->partitions != NULL && fresh->cells != NULL);
    fresh->recent_until_ms[WRITE_FORGOTTEN] = UINT64_MAX;
}

void fresh_release(struct route *route)
{
    free(route->fresh.partitions);
    free(route->fresh.cells);
}

static uint64_t recent_ms(const struct route *route)
{
    return RECENT_TIMEOUTS * route->router->config->replication.election_timeout_ms;
}

static struct span id_name(const struct uuid *id)
{
    return span_of(id->bytes, sizeof id->bytes);
}

/* --- reads --- */

/* Queues a read. It is *bound*, that is, subject to the rules of fresh.h, unless its consistency is
 * `any`, the node has no others (`origin` is 0), it goes to the leader anyway, or it continues a
 * scan. */
void fresh_add_read(struct route *route, struct call *call)
{
    call->is_bound = call->consistency != CONSISTENCY_ANY && route->router->origin != 0 &&
                     !call_needs_leader(call) && !msg_continues_scan(&call->msg);
    if (!call->is_bound) {
        route_add_read(route, call);
        return;
    }
    const uint64_t *need = subject_of(route, call).need;
    call->need = need != NULL ? *need : 0;
    admit(route, call);
}

/* A round for a read of the whole bucket asks about the first partition. Any one would do. */
static struct subject subject_of(struct route *route, struct call *call)
{
    struct msg *msg = &call->msg;
#define SUBJECT(req, name)                                                                         \
    (struct subject)                                                                               \
    {                                                                                              \
        &msg->u.req.need, partition_of(route, msg->u.req.partition), name                          \
    }
    switch ((int)msg->tag) {
    case TAG_version_req:
        return SUBJECT(version_req, msg->u.version_req.stream);
    case TAG_scan_stream_req:
        return SUBJECT(scan_stream_req, msg->u.scan_stream_req.stream);
    case TAG_get_req:
        return SUBJECT(get_req, id_name(&msg->u.get_req.event_id));
    case TAG_sequence_req:
        return SUBJECT(sequence_req, span_of(NULL, 0));
    case TAG_scan_partition_req:
        return SUBJECT(scan_partition_req, span_of(NULL, 0));
    default:
        return (struct subject){.partition = route->fresh.partitions};
    }
#undef SUBJECT
}

static struct fresh_partition *partition_of(const struct route *route, uint64_t partition)
{
    const struct config *config = route->router->config;
    ASSERT(partition < config->partition.count);
    return &route->fresh.partitions[slot_of((uint32_t)partition, config->bucket.count)];
}

static struct fresh_cell *cell_of(const struct fresh *fresh,
                                  const struct fresh_partition *partition, uint64_t hash)
{
    const size_t first = (size_t)(partition - fresh->partitions) * fresh->cell_count;
    return &fresh->cells[first + (hash & (fresh->cell_count - 1))];
}

static uint64_t need_of_name(const struct fresh *fresh, const struct subject *subject)
{
    const uint64_t hash = name_hash(0, subject->name);
    const struct fresh_cell *cell = cell_of(fresh, subject->partition, hash);
    return max_u64(cell->others, cell->hash == hash ? cell->own : 0);
}

static void admit(struct route *route, struct call *call)
{
    const struct subject subject = subject_of(route, call);
    if (needs_round(&route->fresh, call, &subject))
        call_list_add(&route->fresh.unasked, call);
    else
        pass(route, call, &subject);
    route_mark(route);
}

static bool needs_round(const struct fresh *fresh, const struct call *call,
                        const struct subject *subject)
{
    if (call->consistency == CONSISTENCY_LINEARIZABLE)
        return true;
    if (subject->need == NULL)
        return fresh->witness == NULL && shows_recent_write(fresh, call);
    return fresh->recent_until_ms[WRITE_FORGOTTEN] != 0 && !subject->partition->is_known;
}

/* Returns true if a read of the whole bucket could show a recent write. A read in the global order
 * asks the leaders where it ends, and so misses no event: only an erasure matters to it. */
static bool shows_recent_write(const struct fresh *fresh, const struct call *call)
{
    const enum write_kind kind = call->msg.tag == TAG_scan_order_req ? WRITE_ERASURE
                                 : call->msg.tag == TAG_group_req    ? WRITE_GROUPS
                                                                     : WRITE_EVENTS;
    return fresh->recent_until_ms[WRITE_FORGOTTEN] != 0 || fresh->recent_until_ms[kind] != 0;
}

/* Sets what the read needs, and queues it for a replica. */
static void pass(struct route *route, struct call *call, const struct subject *subject)
{
    struct fresh_partition *partition = subject->partition;
    const bool is_linearizable = call->consistency == CONSISTENCY_LINEARIZABLE;
    if (subject->need == NULL) {
        call->at_witness = is_linearizable || shows_recent_write(&route->fresh, call);
    } else if (is_linearizable) {
        *subject->need = call->need = max_u64(call->need, partition->told);
        /* A read that must wait for a prepared transaction goes to the leader, which surely knows
         * of the prepare. */
        call->at_witness = partition->is_held && msg_waits_for_part(&call->msg);
    } else {
        uint64_t need = partition->last;
        if (subject->name.len > 0 && need > partition->all)
            need = max_u64(partition->all, need_of_name(&route->fresh, subject));
        partition->wanted = max_u64(partition->wanted, need);
        *subject->need = max_u64(call->need, need);
    }
    route_add_read(route, call);
}

/* Passes on the list's reads that needn't wait for a round any more, in their order. */
static void pass_unbound(struct route *route, struct call_list *list)
{
    for (struct call *call = list->first, *next; call != NULL; call = next) {
        const struct subject subject = subject_of(route, call);
        next = call->next;
        if (needs_round(&route->fresh, call, &subject))
            continue;
        call_list_remove(call);
        pass(route, call, &subject);
    }
    route_mark(route);
}

struct target *fresh_witness(struct route *route, struct call *call)
{
    struct target *witness = route->fresh.witness;
    if (witness != NULL)
        return route->router->now_ms >= witness->reads_rest_until_ms ? witness : NULL;
    call_list_remove(call);
    admit(route, call);
    return NULL;
}

void fresh_on_send(struct route *route, struct call *call)
{
    const struct subject subject = subject_of(route, call);
    if (subject.need != NULL)
        *subject.need = max_u64(call->need, subject.partition->wanted);
}

/* A replica that still lacks a write which is no longer recent has lost its quorum. It serves what
 * it has after replication.stale_after_ms, also to the clients of a node that has written. So the
 * partition's notes are forgotten. */
void fresh_on_refusal(struct target *target, struct call *call, enum err err)
{
    struct route *route = target->route;
    struct fresh *fresh = &route->fresh;
    const struct subject subject = subject_of(route, call);
    struct fresh_partition *partition = subject.partition;
    if (call->at_witness && (call->tried & target_bit(target)) != 0) {
        call->at_witness = false; /* The witness's files are corrupt. */
    } else if (call->at_witness) {
        fresh_on_lost(target);
    } else if (subject.need != NULL && err == ERR_NOT_READY && partition->last != 0 &&
               route->router->now_ms >= partition->raised_ms + recent_ms(route)) {
        memset(cell_of(fresh, partition, 0), 0, fresh->cell_count * sizeof *fresh->cells);
        partition->last = partition->all = partition->wanted = 0;
    }
}

void fresh_on_lost(struct target *target)
{
    if (target->route->fresh.witness == target)
        target->route->fresh.witness = NULL;
}

/* --- rounds --- */

/* A round that is under way may have missed a write, so a new read waits for the next one. */
bool fresh_begin_round(struct route *route)
{
    struct fresh *fresh = &route->fresh;
    const uint32_t bucket_count = route->router->config->bucket.count;
    if (fresh->questions > 0 || fresh->failure != ERR_OK)
        return false;
    fresh->writers = 0;
    for (struct call *call; (call = fresh->unasked.first) != NULL;) {
        struct fresh_partition *partition = subject_of(route, call).partition;
        call_list_remove(call);
        call_list_add(&fresh->asked, call);
        if (partition->question.list != NULL)
            continue;
        const uint32_t slot = (uint32_t)(partition - fresh->partitions);
        partition->route = route;
        partition->is_told = false;
        partition->question = (struct call){
            .done = on_told,
            .bucket = route->bucket,
            .msg = {.tag = TAG_sequence_req,
                    .u.sequence_req = {.partition = partition_at(route->bucket, slot, bucket_count),
                                       .mode = READ_STRONG}}};
        call_list_add(&route->urgent, &partition->question);
        fresh->questions++;
    }
    return true;
}

static void on_told(struct call *question, const struct msg *reply)
{
    struct fresh_partition *partition = (struct fresh_partition *)question;
    struct route *route = partition->route;
    struct fresh *fresh = &route->fresh;
    if (reply->tag == TAG_number_reply) {
        partition->told = reply->u.number_reply.watermark;
        partition->is_told = true;
        partition->is_held = reply->u.number_reply.held != 0;
        if (!partition->is_known && fresh->recent_until_ms[WRITE_FORGOTTEN] != 0) {
            partition->all = max_u64(partition->all, partition->told);
            raise_last(route, partition, partition->told);
        }
        partition->is_known = true;
    } else {
        const bool has_text = reply->tag == TAG_fail_reply && reply->u.fail_reply.text.len > 0;
        const struct span text =
            has_text ? reply->u.fail_reply.text : span_str("partition unavailable");
        const uint64_t err = reply->tag == TAG_fail_reply ? reply->u.fail_reply.error : ERR_OK;
        fresh->failure = err != ERR_OK ? (enum err)err : ERR_DOWN;
        snprintf(fresh->failure_text, sizeof fresh->failure_text, "%.*s", (int)text.len,
                 (const char *)text.ptr);
    }
    if (--fresh->questions == 0 && fresh->failure == ERR_OK)
        end_round(route);
}

/* Releases the round's reads. If the leader has told nothing for one, it fails if it is
 * linearizable. Any other read tries again, as long as the write that it waits for is recent. */
static void end_round(struct route *route)
{
    struct fresh *fresh = &route->fresh;
    struct call_list again = {0};
    const struct msg failure = {
        .tag = TAG_fail_reply,
        .u.fail_reply = {.error = fresh->failure, .text = span_str(fresh->failure_text)}};
    for (struct call *call; (call = fresh->asked.first) != NULL;) {
        const struct subject subject = subject_of(route, call);
        call_list_remove(call);
        if (subject.partition->is_told)
            pass(route, call, &subject);
        else if (call->consistency == CONSISTENCY_LINEARIZABLE)
            call->done(call, &failure);
        else
            call_list_add(&again, call);
    }
    call_list_prepend(&fresh->unasked, &again);
    fresh->failure = ERR_OK;
    pass_unbound(route, &fresh->unasked);
}

/* The time for which a write is recent starts at the next tick, because the loop's time may be old
 * when a reply is read, as after a pause. */
void fresh_tick(struct route *route, uint64_t now_ms)
{
    struct fresh *fresh = &route->fresh;
    bool has_aged = false;
    for (unsigned kind = 0; kind < WRITE_KINDS; kind++) {
        uint64_t *until_ms = &fresh->recent_until_ms[kind];
        if (*until_ms == UINT64_MAX) {
            *until_ms = now_ms + recent_ms(route);
        } else if (*until_ms != 0 && now_ms >= *until_ms) {
            *until_ms = 0;
            has_aged = true;
        }
    }
    if (has_aged) {
        pass_unbound(route, &fresh->asked);
        pass_unbound(route, &fresh->unasked);
    }
    if (fresh->questions == 0 && fresh->failure != ERR_OK)
        end_round(route);
}

/* --- replies --- */

void fresh_on_answer(struct target *target, struct call *call, const struct msg *reply)
{
    struct route *route = target->route;
    struct fresh *fresh = &route->fresh;
    if (call->done == on_told && reply->tag == TAG_number_reply) {
        /* A replica that has acknowledged a write meanwhile may be a later leader, whose reply has
         * overtaken this one. */
        fresh->witness = (fresh->writers & ~target_bit(target)) == 0 ? target : NULL;
    } else if (call_is_append(call) && reply->tag == TAG_append_reply) {
        note_write(target, WRITE_EVENTS);
        if ((call->msg.u.append_req.flags & APPEND_DELETES) != 0)
            note_write(target, WRITE_ERASURE);
        note_append(route, &call->msg.u.append_req, &reply->u.append_reply);
    } else if (reply->tag == TAG_settle_reply && reply->u.settle_reply.parts.len > 0) {
        note_write(target, WRITE_EVENTS);
        note_parts(route, reply->u.settle_reply.parts);
    } else if (call->msg.tag == TAG_group_req && reply->tag == TAG_group_reply) {
        const struct msg_group_req *req = &call->msg.u.group_req;
        const bool gives =
            req->op == GROUP_READ || (req->op == GROUP_CLAIM && (req->flags & GROUP_JUST_IDS) == 0);
        if (req->op == GROUP_CREATE || req->op == GROUP_DESTROY)
            note_write(target, WRITE_GROUPS);
        if (gives)
            note_deliveries(route, reply->u.group_reply.found);
    }
}

/* Notes an append's streams and ids. A deletion can change what any id shows, so it raises
 * `all`. */
static void note_append(struct route *route, const struct msg_append_req *req,
                        const struct msg_append_reply *reply)
{
    struct fresh_partition *partition = partition_of(route, req->partition);
    const uint64_t watermark = reply->first_sequence + reply->count;
    struct span events = req->events;
    struct rec_new_event event;
    raise_last(route, partition, watermark);
    if ((req->flags & APPEND_DELETES) != 0)
        partition->all = max_u64(partition->all, watermark);
    while (events.len > 0 && rec_next_new_event(&events, &event) == ERR_OK) {
        note_name(&route->fresh, partition, event.stream, watermark);
        note_name(&route->fresh, partition, id_name(&event.event_id), watermark);
    }
}

/* Notes a participant's writes in a two-phase commit. The reply doesn't name their streams, so they
 * raise `all`. */
static void note_parts(struct route *route, struct span parts)
{
    const uint32_t partition_count = route->router->config->partition.count;
    struct rec_settled_part part;
    while (rec_next_settled_part(&parts, &part) == ERR_OK) {
        struct fresh_partition *partition =
            partition_of(route, uuid_hash(&part.partition_key) % partition_count);
        raise_last(route, partition, part.first_sequence + part.count);
        partition->all = max_u64(partition->all, part.first_sequence + part.count);
    }
}

/* Notes the events that a consumer got from the leader, because it may now read their streams. */
static void note_deliveries(struct route *route, struct span events)
{
    struct rec_stored_event event;
    while (rec_next_stored_event(&events, &event) == ERR_OK &&
           event.partition < route->router->config->partition.count) {
        struct fresh_partition *partition = partition_of(route, event.partition);
        raise_last(route, partition, event.sequence + 1);
        note_name(&route->fresh, partition, event.stream, event.sequence + 1);
        note_name(&route->fresh, partition, id_name(&event.event_id), event.sequence + 1);
    }
}

static void note_name(struct fresh *fresh, const struct fresh_partition *partition,
                      struct span name, uint64_t watermark)
{
    const uint64_t hash = name_hash(0, name);
    struct fresh_cell *cell = cell_of(fresh, partition, hash);
    if (cell->hash != hash)
        *cell = (struct fresh_cell){.hash = hash, .others = max_u64(cell->others, cell->own)};
    cell->own = max_u64(cell->own, watermark);
}

static void raise_last(struct route *route, struct fresh_partition *partition, uint64_t watermark)
{
    if (watermark <= partition->last)
        return;
    partition->last = watermark;
    partition->raised_ms = route->router->now_ms;
}

static void note_write(struct target *target, enum write_kind kind)
{
    struct fresh *fresh = &target->route->fresh;
    fresh->recent_until_ms[kind] = UINT64_MAX;
    fresh->writers |= target_bit(target);
    if (fresh->witness != target)
        fresh->witness = NULL;
}

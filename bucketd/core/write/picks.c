/* Which of the events that XDEL, XDELEX and XACKDEL name are erased, and what each id is told. */
#include "bucketd/core/write/write.h"

#include "bucketd/core/events/needs.h"
#include "bucketd/core/log/event.h"

/* Erased events that one deletion moves its stream's start over. The next one goes on. */
#define PASSED_MAX 100000U

struct picking {
    struct events *events;
    const struct rec_deletion_ask *ask;
    struct deletion *deletion;
    struct decision *decision; /* its group is the one that acknowledges; NULL: none does */
    struct needs needs;
};

static void pick_below(struct append_scratch *scratch, uint64_t below, struct deletion *deletion);
static const struct group *find_group(const struct picking *picking);
static enum err pick(struct picking *picking, uint64_t version, enum deletion_outcome *ret_outcome);
static enum err is_erased(const struct picking *picking, uint64_t version, bool *ret_is_erased);
static enum err pass_erased(const struct picking *picking);

enum err picks_choose(struct writer *writer, uint32_t partition, const struct rec_deletion_ask *ask,
                      struct deletion *deletion)
{
    struct events *events = writer->events;
    struct append_scratch *scratch = &events->append;
    if ((ask->flags & DELETION_LEADING) != 0) {
        pick_below(scratch, ask->number, deletion);
        return ERR_OK;
    }
    struct picking picking = {
        events,
        ask,
        deletion,
        &writer->consumers->decision,
        {.partition = partition, .key = &ask->partition_key, .stream = ask->stream}};
    if ((ask->flags & (DELETION_ACKED | DELETION_ACKNOWLEDGES)) != 0 &&
        needs_begin(events, &picking.needs) != ERR_OK)
        return ERR_READ;
    picking.decision->group =
        (ask->flags & DELETION_ACKNOWLEDGES) != 0 ? find_group(&picking) : NULL;
    scratch->versions.len = scratch->outcomes.len = 0;
    for (size_t i = 0; i < deletion_version_count(ask->versions); i++) {
        enum deletion_outcome outcome = OUTCOME_NO_EVENT;
        const enum err err = pick(&picking, deletion_version(ask->versions, i), &outcome);
        /* The other events that must come from the disk are read in the same round trip. */
        if (append_must_wait(events, err) && !pager_is_full(events->scans.pager))
            continue;
        if (err != ERR_OK)
            return scratch->waits ? ERR_AGAIN : err;
        deletion->count += outcome == OUTCOME_ERASED;
        if ((ask->flags & DELETION_DEQUEUES) != 0)
            *buf_extend(&scratch->outcomes, 1) = (uint8_t)outcome;
    }
    deletion->versions = buf_span(&scratch->versions);
    if (scratch->waits)
        return ERR_AGAIN;
    return (ask->flags & DELETION_DEQUEUES) != 0 && deletion->count > 0 ? pass_erased(&picking)
                                                                        : ERR_OK;
}

/* The outcome tells netd that this leader knows such a request. */
static void pick_below(struct append_scratch *scratch, uint64_t below, struct deletion *deletion)
{
    deletion->erased_below = min_u64(below, deletion->next);
    deletion->first = max_u64(deletion->first, deletion->erased_below);
    deletion->count = deletion->first - deletion->first_before;
    scratch->outcomes.len = 0;
    *buf_extend(&scratch->outcomes, 1) = OUTCOME_ERASED;
}

static const struct group *find_group(const struct picking *picking)
{
    const struct needs *needs = &picking->needs;
    const struct chain *chain = NULL;
    while ((chain = chains_of_stream(needs->groups, needs->partition, needs->key, needs->stream,
                                     chain)) != NULL) {
        if (!group_is_ordered(chain->group) &&
            span_equal(chain->group->label.name, picking->ask->group))
            return chain->group;
    }
    return NULL;
}

/* The deletion lists those that may have content on some disk. Trimmed ones may, too, but clients
 * don't see them. */
static enum err pick(struct picking *picking, uint64_t version, enum deletion_outcome *ret_outcome)
{
    struct events *events = picking->events;
    const struct deletion *deletion = picking->deletion;
    const struct group *group = picking->decision->group;
    bool stays = false;
    enum err err = ERR_OK;
    if ((picking->ask->flags & DELETION_ACKNOWLEDGES) != 0) {
        const struct group_place place = {picking->needs.partition, version};
        const struct pending *pending = group != NULL ? group_find_pending(group, place) : NULL;
        if (pending == NULL || !pending_is_known(pending))
            return ERR_OK;
        decision_change(picking->decision, (struct change){.kind = CHANGE_DONE, .place = place});
    }
    if ((picking->ask->flags & DELETION_ACKED) != 0)
        err = needs_event(events, &picking->needs, version, deletion->next, group, &stays);
    if (stays)
        *ret_outcome = OUTCOME_NEEDED;
    if (err != ERR_OK || stays || version >= deletion->next)
        return err;
    if (version >= deletion->first) {
        err = is_erased(picking, version, &stays);
        if (err != ERR_OK || stays)
            return err;
        *ret_outcome = OUTCOME_ERASED;
    }
    store_u64(buf_extend(&events->append.versions, sizeof version), version);
    return ERR_OK;
}

static enum err is_erased(const struct picking *picking, uint64_t version, bool *ret_is_erased)
{
    const struct needs *of = &picking->needs;
    struct event_view event;
    const enum err err =
        query_read(picking->events, of->partition, of->key, of->stream, version, &event);
    if (err == ERR_OK)
        *ret_is_erased =
            (event.more & MORE_EMPTIED) != 0 ||
            deletions_will_take(picking->events->deletions, of->partition, of->stream, version);
    return err;
}

/* The stream begins behind its leading erased events. One number then stands for all of them. */
static enum err pass_erased(const struct picking *picking)
{
    struct deletion *deletion = picking->deletion;
    const uint64_t end = min_u64(deletion->next, deletion->first + PASSED_MAX);
    for (; deletion->first < end; deletion->first++) {
        bool is_gone = deletion_takes(deletion, deletion->first);
        const enum err err = is_gone ? ERR_OK : is_erased(picking, deletion->first, &is_gone);
        if (err != ERR_OK)
            return err;
        if (!is_gone)
            break;
        pager_found(picking->events->scans.pager,
                    (uint32_t)(deletion->first - deletion->first_before));
    }
    if (deletion->first > deletion->first_before)
        deletion->erased_below = deletion->first;
    struct span *versions = &deletion->versions;
    while (versions->len > 0 && deletion_version(*versions, 0) < deletion->erased_below)
        *versions = span_of(versions->ptr + sizeof(uint64_t), versions->len - sizeof(uint64_t));
    return ERR_OK;
}

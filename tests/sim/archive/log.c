/* Simulates the bucket's log, from which the archive reads its objects.
 *
 * An entry has no bytes, only a size and, if it is a transaction, a position. An entry may erase or
 * trim earlier ones, or be a prepare of a two-phase commit that a later entry settles. Compaction
 * empties the erased, trimmed and settled entries. All replicas share one array of entries (a
 * history), and differ only in their edition, which says how far each has compacted.
 *
 * A read yields only the name that the object would have. The name's hash and chains depend on the
 * history, the entries, their sizes and the key, so that the planner can tell objects apart as it
 * does real ones. A *position* is a transaction's number in the global order, and a *chain* is a
 * running hash of the log up to an entry. draw(world, n) is a random number below n. */
#include "tests/sim/archive/world.h"

#define EMPTIED_SIZE 4U

static uint64_t mix(uint64_t value)
{
    value = (value ^ (value >> 31U)) * 0x9e3779b97f4a7c15U;
    return value ^ (value >> 29U);
}

static void delete_earlier(struct world *world, struct history *history, bool erases)
{
    const uint64_t back = draw(world, 2) == 0 ? min_u64(history->last, 6) : history->last;
    const uint64_t first = history->last - draw(world, back);
    const uint64_t end = min_u64(first + 1 + draw(world, erases ? 3 : 80), history->last);
    for (uint64_t idx = first; idx < end; idx++) {
        struct entry *entry = &history->entries[idx];
        uint64_t *by = erases ? &entry->erased_by : &entry->trimmed_by;
        if (entry->position != 0 && *by == 0 && entry->settled_by == 0)
            *by = history->last;
    }
}

void log_append(struct world *world, struct history *history)
{
    if (history->last + 1 >= ENTRIES_MAX)
        return;
    struct entry *entry = &history->entries[++history->last];
    *entry = (struct entry){.size = 10 + draw(world, draw(world, 50) == 0 ? 900 : 20)};
    entry->committed_ms = world->now_ms;
    if (draw(world, 4) == 0)
        return;
    entry->position = ++history->position;
    if (draw(world, 10) == 0)
        entry->settled_by = history->last + 1 + draw(world, 4);
    if (world->has_deletions && draw(world, 30) == 0)
        delete_earlier(world, history, draw(world, 3) > 0);
}

void log_compact(struct world *world, struct node *node)
{
    struct history *history = &world->histories[node->history];
    node->edition.erased_idx = history->last;
    if (draw(world, 2) == 0) /* replicas differ in what they trim */
        node->edition.trimmed_idx = history->last;
    for (uint64_t idx = 1; idx <= history->last; idx++) {
        struct entry *entry = &history->entries[idx];
        if (entry->emptied_ms == 0 && !log_has_content(entry, node->edition))
            entry->emptied_ms = world->now_ms;
    }
}

bool log_has_content(const struct entry *entry, struct edition edition)
{
    return (entry->erased_by == 0 || entry->erased_by > edition.erased_idx) &&
           (entry->settled_by == 0 || entry->settled_by > edition.erased_idx) &&
           (entry->trimmed_by == 0 || entry->trimmed_by > edition.trimmed_idx);
}

/* Stands in for the hash chain at idx. Two histories have the same chain up to their fork. */
uint64_t log_chain(const struct world *world, unsigned history, uint64_t idx, uint64_t key_id)
{
    return mix((2 * idx) + (idx > world->histories[history].shared_idx ? history : 0)) ^ key_id;
}

/* Reads the entries in (step->after, step->last]. If the step has a cut, a position at which a
 * restore can end, it reads on to the last transaction at or below that, but not beyond the commit
 * index `second_idx`. An upload ends early at object_bytes. `lacks_parts` says that the object has
 * an emptied prepare whose settling entry the archive isn't sure to get. PLANT_NO_PARTS is a
 * deliberate mistake that hides this. */
struct reading log_read(const struct world *world, const struct node *node, const struct step *step)
{
    const struct history *history = &world->histories[node->history];
    struct reading reading = {.name = {.after = step->after, .last = step->after}};
    struct object_name *name = &reading.name;
    uint64_t last = step->last;
    for (uint64_t idx = last + 1; step->cut.position != 0 && idx <= step->cut.second_idx; idx++) {
        const uint64_t position = history->entries[idx].position;
        if (position != 0 && position <= step->cut.position)
            last = idx;
    }
    uint64_t settled_by = 0;
    while (name->last < last) {
        const struct entry *entry = &history->entries[name->last + 1];
        const bool has_content = log_has_content(entry, node->edition);
        const uint64_t size = has_content ? entry->size : EMPTIED_SIZE;
        if (step->kind == STEP_WRITE && name->size > 0 &&
            name->size + size > node->shipper.plan.config.object_bytes)
            break;
        name->size += size;
        name->hash[0] =
            mix(name->hash[0] + log_chain(world, node->history, ++name->last, step->key_id) + size);
        if (!has_content)
            settled_by = max_u64(settled_by, entry->settled_by);
    }
    reading.is_complete = name->last == last;
    reading.lacks_parts =
        settled_by > max_u64(name->last, step->settled_by_idx) && !PLANTED(world, PLANT_NO_PARTS);
    if (!object_is_empty(name)) {
        name->after_chain = log_chain(world, node->history, name->after, step->key_id);
        name->last_chain = log_chain(world, node->history, name->last, step->key_id);
    }
    return reading;
}

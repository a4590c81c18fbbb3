/* Groups a transaction's appends, guards and conditions by partition key, as two-phase commit needs
 * them. Within a key they keep the order of their commands, and each append remembers its key and
 * its first event there, so that the replies can be put back in order.
 *
 * The keys are sorted and not hashed, because a client could choose keys that all have the same
 * hash. */
#include <stdlib.h>

#include "common/assert.h"
#include "netd/commands/exec/exec.h"

/* An append, a guard or a condition. */
struct member {
    struct uuid key;
    uint32_t number; /* counts the appends, then the guards, then the conditions */
};

static struct member member_at(const struct exec *exec, uint32_t number);
static int compare_members(const void *a, const void *b);
static void add_append(struct exec *exec, struct exec_append *append, struct rec_prepared_key *key);
static void add_guard(struct exec *exec, uint32_t index);
static void add_condition(struct exec *exec, struct exec_condition *condition);
static void set_views(struct exec_keys *keys);
static struct span take(struct span *rest, size_t len);

bool exec_has_one_key(const struct exec *exec)
{
    const struct uuid first = member_at(exec, 0).key;
    for (uint32_t i = 1; i < exec_member_count(exec); i++) {
        const struct uuid key = member_at(exec, i).key;
        if (!uuid_equal(&key, &first))
            return false;
    }
    return true;
}

void exec_add_guard(struct exec *exec, const struct uuid *key, const struct rec_guard *guard)
{
    struct exec_guard added = {.partition_key = *key, .record_at = exec->guard_records.len};
    rec_pack_guard(&exec->guard_records, guard);
    added.record_end = exec->guard_records.len;
    BUF_PUSH(struct exec_guard, &exec->guards, added);
}

/* The buffers move while they grow, so the keys' views have only their lengths until the end. */
void exec_keys_pack(struct exec *exec)
{
    struct exec_keys *keys = &exec->keys;
    const uint32_t count = exec_member_count(exec);
    const uint32_t first_condition = count - exec_condition_count(exec);
    struct member *members = calloc(count, sizeof *members);
    ASSERT(members != NULL);
    for (uint32_t i = 0; i < count; i++)
        members[i] = member_at(exec, i);
    qsort(members, count, sizeof *members, compare_members);
    for (uint32_t i = 0; i < count;) {
        struct rec_prepared_key key = {.partition_key = members[i].key, .flags = APPEND_NAMES_KEY};
        const size_t events = keys->events.len, guards = keys->guards.len, trims = keys->trims.len;
        const size_t conditions = keys->conditions.len;
        for (; i < count && uuid_equal(&members[i].key, &key.partition_key); i++) {
            const uint32_t number = members[i].number;
            if (number < exec->append_count)
                add_append(exec, &exec->appends[number], &key);
            else if (number < first_condition)
                add_guard(exec, number - exec->append_count);
            else
                add_condition(exec, exec_condition_at(exec, number - first_condition));
        }
        key.flags = key.count > 0 ? key.flags : 0;
        key.events.len = keys->events.len - events;
        key.guards.len = keys->guards.len - guards;
        key.conditions.len = keys->conditions.len - conditions;
        key.deletes.len = keys->trims.len - trims;
        BUF_PUSH(struct rec_prepared_key, &keys->list, key);
    }
    free(members);
    set_views(keys);
}

void exec_keys_release(struct exec_keys *keys)
{
    buf_release(&keys->list);
    buf_release(&keys->events);
    buf_release(&keys->guards);
    buf_release(&keys->conditions);
    buf_release(&keys->trims);
}

static struct member member_at(const struct exec *exec, uint32_t number)
{
    if (number < exec->append_count)
        return (struct member){exec->appends[number].partition_key, number};
    const uint32_t guard = number - exec->append_count;
    const uint32_t guard_count = (uint32_t)BUF_COUNT(struct exec_guard, &exec->guards);
    if (guard < guard_count)
        return (struct member){BUF_ITEMS(struct exec_guard, &exec->guards)[guard].partition_key,
                               number};
    const uint32_t condition = guard - guard_count;
    return (struct member){exec_condition_at(exec, condition)->partition_key, number};
}

static int compare_members(const void *a, const void *b)
{
    const struct member *x = a, *y = b;
    const int order = memcmp(&x->key, &y->key, sizeof x->key);
    return order != 0 ? order : (x->number > y->number) - (x->number < y->number);
}

static void add_append(struct exec *exec, struct exec_append *append, struct rec_prepared_key *key)
{
    const struct request *request = exec->request;
    struct exec_keys *keys = &exec->keys;
    append->key = (uint32_t)BUF_COUNT(struct rec_prepared_key, &keys->list);
    append->first_in_key = key->count;
    key->count += append->count;
    if (append->given_id)
        key->flags |= APPEND_GIVEN_ID;
    if (append->given_key)
        key->flags &= ~(uint64_t)APPEND_NAMES_KEY;
    buf_append(&keys->events, request->bytes.ptr + append->events_at,
               append->events_end - append->events_at);
    if (append->trims_at == append->trims_end)
        return;
    struct span trims =
        span_of(request->trims.ptr + append->trims_at, append->trims_end - append->trims_at);
    struct rec_deletion_ask trim;
    while (rec_next_deletion_ask(&trims, &trim) == ERR_OK) {
        trim.event = trim.event - append->first + append->first_in_key;
        rec_pack_deletion_ask(&keys->trims, &trim);
    }
}

static void add_guard(struct exec *exec, uint32_t index)
{
    const struct exec_guard *guard = BUF_ITEMS(struct exec_guard, &exec->guards) + index;
    buf_append(&exec->keys.guards, exec->guard_records.ptr + guard->record_at,
               guard->record_end - guard->record_at);
}

static void add_condition(struct exec *exec, struct exec_condition *condition)
{
    condition->key = (uint32_t)BUF_COUNT(struct rec_prepared_key, &exec->keys.list);
    buf_append(&exec->keys.conditions, exec->condition_records.ptr + condition->record_at,
               condition->record_end - condition->record_at);
}

static void set_views(struct exec_keys *keys)
{
    struct span events = buf_span(&keys->events), guards = buf_span(&keys->guards);
    struct span conditions = buf_span(&keys->conditions), trims = buf_span(&keys->trims);
    for (size_t i = 0; i < BUF_COUNT(struct rec_prepared_key, &keys->list); i++) {
        struct rec_prepared_key *key = &BUF_ITEMS(struct rec_prepared_key, &keys->list)[i];
        key->events = take(&events, key->events.len);
        key->guards = take(&guards, key->guards.len);
        key->conditions = take(&conditions, key->conditions.len);
        key->deletes = take(&trims, key->deletes.len);
    }
}

static struct span take(struct span *rest, size_t len)
{
    const struct span taken = span_of(rest->ptr, len);
    if (len > 0)
        *rest = span_of(rest->ptr + len, rest->len - len);
    return taken;
}

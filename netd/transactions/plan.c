/* Plans a two-phase commit, which transaction.c carries out.
 *
 * 1. The keys are sorted by bucket, and then by value. Every transaction takes its locks in this
 *    one order.
 * 2. The commit key is chosen. Recovery finds the commit record by the id of its first event.
 * 3. Each bucket with keys or acknowledgements gets one prepare. The commit key is prepared without
 *    its events, so that its guards and conditions are checked and it is locked.
 * 4. If the last prepare would have only the commit key, it is left out. The commit's append makes
 *    the same checks.
 *
 * A leader searches for duplicates of the events only above a position, drawn_after, that its
 * bucket had reached before their ids were first sent. */
#include "netd/transactions/plan.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "proto/groups.h"

static void sort_keys(struct plan *plan, const struct config *config,
                      const struct transaction_request *request);
static int compare_keys(const void *a, const void *b);
static void pack_acks(struct buf *out, struct span acks, uint32_t bucket, uint32_t bucket_count);
static bool only_commits(const struct plan *plan, const struct plan_prepare *prepare);
static void pack_keys(struct plan *plan, struct plan_prepare *prepare);
static void read_record(struct span *list, struct rec_prepared_key *ret_record);
static void note_reached(struct plan *plan, const struct router *router);

void plan_init(struct plan *plan, const struct coordinator_config *config,
               const struct transaction_request *request)
{
    const uint32_t bucket_count = config->config->bucket.count;
    *plan = (struct plan){0};
    sort_keys(plan, config->config, request);
    const uint32_t most = request->acks.len > 0 ? bucket_count : plan->key_count;
    plan->prepares = calloc(min_u64(most, bucket_count), sizeof *plan->prepares);
    ASSERT(plan->prepares != NULL);
    for (uint32_t bucket = 0, at = 0; bucket < bucket_count;) {
        struct plan_prepare prepare = {.bucket = bucket, .first = at};
        while (at < plan->key_count && plan->keys[at].bucket == bucket)
            at++;
        prepare.count = at - prepare.first;
        pack_acks(&prepare.acks, request->acks, bucket++, bucket_count);
        if (prepare.count > 0 || prepare.acks.len > 0)
            plan->prepares[plan->prepare_count++] = prepare;
    }
    /* Step 4. */
    if (plan->prepare_count > 0 && only_commits(plan, &plan->prepares[plan->prepare_count - 1]))
        plan->prepare_count--;
    for (uint32_t i = 0; i < plan->prepare_count; i++)
        pack_keys(plan, &plan->prepares[i]);
    note_reached(plan, config->router);
}

void plan_revise(struct plan_key *key, struct buf *conditions)
{
    buf_release(&key->revised);
    key->revised = *conditions;
    key->record.conditions = buf_span(&key->revised);
    *conditions = (struct buf){0};
}

void plan_repack(struct plan *plan)
{
    for (uint32_t i = 0; i < plan->prepare_count; i++) {
        struct buf old = plan->prepares[i].keys;
        plan->prepares[i].keys = (struct buf){0};
        plan->bytes -= old.len + plan->prepares[i].acks.len;
        pack_keys(plan, &plan->prepares[i]);
        buf_release(&old);
    }
}

void plan_release(struct plan *plan)
{
    for (uint32_t i = 0; i < plan->key_count; i++)
        buf_release(&plan->keys[i].revised);
    for (uint32_t i = 0; i < plan->prepare_count; i++) {
        buf_release(&plan->prepares[i].keys);
        buf_release(&plan->prepares[i].acks);
    }
    buf_release(&plan->commit_record);
    free(plan->prepares);
    free(plan->keys);
}

/* Steps 1 and 2. Only the commit key's record is copied here, and pack_keys copies the others. */
static void sort_keys(struct plan *plan, const struct config *config,
                      const struct transaction_request *request)
{
    ASSERT(request->key_count > 0 && request->key_count <= TRANSACTION_KEYS_MAX);
    plan->key_count = request->key_count;
    plan->keys = calloc(plan->key_count, sizeof *plan->keys);
    ASSERT(plan->keys != NULL);
    for (uint32_t i = 0; i < plan->key_count; i++) {
        const struct rec_prepared_key *record = &request->keys[i];
        const uint32_t partition = uuid_hash(&record->partition_key) % config->partition.count;
        plan->keys[i] = (struct plan_key){.record = *record,
                                          .submitted = i,
                                          .bucket = bucket_of(partition, config->bucket.count)};
        plan->events_in_all += record->count;
    }
    ASSERT(plan->events_in_all > 0);
    qsort(plan->keys, plan->key_count, sizeof *plan->keys, compare_keys);
    struct plan_key *key = &plan->keys[plan->key_count - 1];
    while (key > plan->keys && key->record.count == 0)
        key--;
    plan->commit_key = key;
    rec_pack_prepared_key(&plan->commit_record, &key->record);
    struct span list = buf_span(&plan->commit_record);
    plan->bytes = list.len;
    read_record(&list, &key->record);
    struct rec_new_event event;
    list = key->record.events;
    const enum err err = rec_next_new_event(&list, &event);
    ASSERT(err == ERR_OK);
    plan->commit_event = event.event_id;
}

static int compare_keys(const void *a, const void *b)
{
    const struct plan_key *x = a, *y = b;
    if (x->bucket != y->bucket)
        return x->bucket < y->bucket ? -1 : 1;
    return memcmp(&x->record.partition_key, &y->record.partition_key, sizeof(struct uuid));
}

/* Packs those of each group's acknowledgements that lie in this bucket. */
static void pack_acks(struct buf *out, struct span acks, uint32_t bucket, uint32_t bucket_count)
{
    struct buf places = {0};
    struct rec_group_acks group;
    while (acks.len > 0 && rec_next_group_acks(&acks, &group) == ERR_OK) {
        places.len = 0;
        for (struct group_place place; place_next(&group.places, &place);) {
            if (bucket_of(place.partition, bucket_count) == bucket)
                place_pack(&places, place);
        }
        group.places = buf_span(&places);
        if (places.len > 0)
            rec_pack_group_acks(out, &group);
    }
    buf_release(&places);
}

static bool only_commits(const struct plan *plan, const struct plan_prepare *prepare)
{
    return prepare->count == 1 && prepare->acks.len == 0 &&
           &plan->keys[prepare->first] == plan->commit_key;
}

/* Step 3. The keys' records point into the prepare's buffer afterwards. */
static void pack_keys(struct plan *plan, struct plan_prepare *prepare)
{
    struct plan_key *keys = &plan->keys[prepare->first];
    for (uint32_t i = 0; i < prepare->count; i++) {
        const struct rec_prepared_key *record = &keys[i].record;
        const struct rec_prepared_key held = {.partition_key = record->partition_key,
                                              .flags = record->flags & APPEND_NAMES_KEY,
                                              .guards = record->guards,
                                              .conditions = record->conditions};
        rec_pack_prepared_key(&prepare->keys, &keys[i] == plan->commit_key ? &held : record);
    }
    struct span list = buf_span(&prepare->keys);
    plan->bytes += list.len + prepare->acks.len;
    for (uint32_t i = 0; i < prepare->count; i++) {
        struct rec_prepared_key held;
        read_record(&list, &keys[i] == plan->commit_key ? &held : &keys[i].record);
    }
}

static void read_record(struct span *list, struct rec_prepared_key *ret_record)
{
    const enum err err = rec_next_prepared_key(list, ret_record);
    ASSERT(err == ERR_OK);
}

/* All tries send the same ids, so they name the same positions. If a client chose any of the ids,
 * all buckets search their whole logs. */
static void note_reached(struct plan *plan, const struct router *router)
{
    for (uint32_t i = 0; i < plan->key_count; i++) {
        if ((plan->keys[i].record.flags & APPEND_GIVEN_ID) != 0)
            return;
    }
    plan->commit_drawn_after = router_reached(router, plan->commit_key->bucket);
    for (uint32_t i = 0; i < plan->prepare_count; i++)
        plan->prepares[i].drawn_after = router_reached(router, plan->prepares[i].bucket);
}

/* Gathers the acknowledgements of a transaction, from its XACKs or ECOMMIT's ACK clauses, so that
 * the buckets can apply them atomically with its appends.
 *
 * The ids are sorted by group and place, and packed as one record for each group, with each place
 * once. An id that is named twice counts for the first command. The transaction is stored only if
 * all these events are pending, so each XACK's reply is known in advance.
 *
 * Only ECOMMIT gives tickets, and a ticket's label is its clause's number from 1. */
#include "netd/commands/groups/acks.h"

#include <stdlib.h>

#include "netd/commands/groups/work.h"

struct ack_command {
    struct buf key; /* the key as buckets know it */
    struct span group;
    uint64_t count; /* the ids that no earlier command has named */
};

struct ack_id {
    struct group_place place;
    uint32_t command;
    struct rec_group_ticket ticket; /* valid only if it has a label */
};

static int compare_groups(const struct ack_command *a, const struct ack_command *b);
static int compare_ids(const void *a, const void *b, void *ctx);
static void pack_sorted(struct group_acks *acks);

enum handled group_acks_add(struct group_acks *acks, const struct services *services,
                            struct args *args)
{
    struct ack_command command = {0};
    struct ack_id id = {.command = (uint32_t)BUF_COUNT(struct ack_command, &acks->commands)};
    struct key key;
    if (!args_group_key(args, services->config->partition.count, &key) ||
        !args_group_name(args, &command.group))
        return HANDLED_FAILED;
    key_print(&key, &command.key);
    BUF_PUSH(struct ack_command, &acks->commands, command);
    if (BUF_COUNT(struct ack_id, &acks->ids) + args->left > GROUP_EVENTS_MAX) {
        buf_printf(args->error, "a transaction that appends may acknowledge %u events",
                   GROUP_EVENTS_MAX);
        return HANDLED_TOO_BIG;
    }
    while (args->left > 0) {
        if (!args_place(args, &key, &id.place))
            return HANDLED_FAILED;
        BUF_PUSH(struct ack_id, &acks->ids, id);
    }
    return HANDLED_PASSED;
}

void group_acks_add_ticket(struct group_acks *acks, const struct key *key, struct span group,
                           const struct rec_group_ticket *ticket)
{
    struct ack_command command = {.group = group};
    const struct ack_id id = {.place = {(uint32_t)ticket->partition, ticket->number},
                              .command = (uint32_t)BUF_COUNT(struct ack_command, &acks->commands),
                              .ticket = *ticket};
    key_print(key, &command.key);
    BUF_PUSH(struct ack_command, &acks->commands, command);
    BUF_PUSH(struct ack_id, &acks->ids, id);
}

void group_acks_pack(struct group_acks *acks)
{
    struct ack_id *ids = BUF_ITEMS(struct ack_id, &acks->ids);
    size_t count = BUF_COUNT(struct ack_id, &acks->ids);
    if (count == 0)
        return;
    qsort_r(ids, count, sizeof *ids, compare_ids, acks->commands.ptr);
    pack_sorted(acks);
}

bool group_acks_are_in(const struct group_acks *acks, uint32_t partition)
{
    for (size_t i = 0; i < BUF_COUNT(struct ack_id, &acks->ids); i++) {
        if (BUF_ITEMS(struct ack_id, &acks->ids)[i].place.partition != partition)
            return false;
    }
    return true;
}

uint64_t group_acks_next_reply(struct group_acks *acks)
{
    return BUF_ITEMS(struct ack_command, &acks->commands)[acks->answered++].count;
}

void group_acks_release(struct group_acks *acks)
{
    for (size_t i = 0; i < BUF_COUNT(struct ack_command, &acks->commands); i++)
        buf_release(&BUF_ITEMS(struct ack_command, &acks->commands)[i].key);
    buf_release(&acks->commands);
    buf_release(&acks->ids);
    buf_release(&acks->packed);
}

static int compare_groups(const struct ack_command *a, const struct ack_command *b)
{
    int order = span_compare(buf_span(&a->key), buf_span(&b->key));
    return order != 0 ? order : span_compare(a->group, b->group);
}

static int compare_ids(const void *a, const void *b, void *ctx)
{
    const struct ack_id *x = a, *y = b;
    const struct ack_command *list = ctx;
    int order = compare_groups(&list[x->command], &list[y->command]);
    if (order == 0)
        order = place_compare(&x->place, &y->place);
    return order != 0 ? order : (int)x->command - (int)y->command;
}

static void pack_sorted(struct group_acks *acks)
{
    struct ack_command *list = BUF_ITEMS(struct ack_command, &acks->commands);
    const struct ack_id *ids = BUF_ITEMS(struct ack_id, &acks->ids);
    size_t count = BUF_COUNT(struct ack_id, &acks->ids);
    struct buf places = {0}, tickets = {0};
    for (size_t i = 0; i < count; i++) {
        struct ack_command *command = &list[ids[i].command];
        if (places.len == 0 || place_compare(&ids[i - 1].place, &ids[i].place) != 0) {
            place_pack(&places, ids[i].place);
            command->count++;
        }
        if (ids[i].ticket.label != 0)
            rec_pack_group_ticket(&tickets, &ids[i].ticket);
        if (i + 1 < count && compare_groups(command, &list[ids[i + 1].command]) == 0)
            continue;
        rec_pack_group_acks(&acks->packed, &(struct rec_group_acks){.key = buf_span(&command->key),
                                                                    .group = command->group,
                                                                    .places = buf_span(&places),
                                                                    .tickets = buf_span(&tickets)});
        places.len = tickets.len = 0;
    }
    buf_release(&places);
    buf_release(&tickets);
}

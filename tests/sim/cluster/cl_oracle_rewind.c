/* Old copies of all disks take their places, each from another moment, and everything begins anew.
 * What was committed before the first copy was taken is on a quorum of them, and must stay. Of what
 * came later anything may be there, and what is gone is no loss. From then on all rules hold. */
#include "tests/sim/cluster/cl_oracle.h"

static void rewind_partition(struct oracle *oracle, uint32_t partition);
static void rewind_node(struct oracle *oracle, uint32_t node);

void oracle_on_first_copy(struct oracle *oracle)
{
    oracle->copy_idx = oracle_commit_idx(oracle);
    for (uint32_t p = 0; p < oracle->partition_count; p++)
        oracle->partitions[p].copied = oracle->partitions[p].committed;
}

void oracle_on_restore(struct oracle *oracle)
{
    oracle->rewound = true;
    oracle->claim_count = oracle->read_count = 0;
    oracle->term_count = 0;
    for (uint64_t i = oracle->copy_idx + 1; i < oracle->log_len; i++)
        oracle->log[i] = (struct oracle_entry){0};
    oracle->log_len = min_u64(oracle->log_len, oracle->copy_idx + 1);
    for (uint64_t i = 0; i < oracle->log_len; i++)
        oracle->log[i].commit_term = 0; /* every leader has it */
    for (uint32_t p = 0; p < oracle->partition_count; p++)
        rewind_partition(oracle, p);
    for (uint32_t n = 0; n < CL_NODES_MAX; n++)
        rewind_node(oracle, n);
    oracle_delete_rewind(oracle);
    oracle_order_rewind(oracle);
    oracle_cross_rewind(oracle);
    oracle_tags_release(oracle);
    for (uint32_t i = 0; i < oracle->model.tx_count; i++) {
        struct tx *tx = oracle->model.txs[i];
        struct oracle_tx *own = oracle_tx_of(oracle, i);
        own->old = true;
        if (tx_is_part(tx))
            continue;
        tx->possible = (own->attempts > 0 || tx->by_rule) && !tx->invalid && tx->copy_of == NO_TX;
    }
}

static void rewind_partition(struct oracle *oracle, uint32_t partition)
{
    struct oracle_partition *p = &oracle->partitions[partition];
    p->committed = p->copied;
    while (p->mark_count > 0 && p->marks[p->mark_count - 1].count > p->copied)
        p->mark_count--;
    model_rewind(&oracle->model, partition, p->copied);
}

static void rewind_node(struct oracle *oracle, uint32_t node)
{
    struct oracle_node *self = &oracle->nodes[node];
    durable_log_forget(&self->durable);
    self->restored = !is_alone(oracle);
    self->floor_known = self->emptied = self->was_wiped = false;
    self->acked_term = UINT64_MAX;
    self->term_said = self->wiped_at_idx = self->lost_idx = self->disk_id = 0;
    self->disks = 0;
    self->state = (struct replica_state){0};
    if (node < oracle->cluster->swarm.nodes)
        oracle_find_floor(oracle, node);
}

bool oracle_is_restored(const struct oracle *oracle, uint32_t node)
{
    return oracle->nodes[node].restored;
}

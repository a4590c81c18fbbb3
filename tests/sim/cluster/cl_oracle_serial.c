/* Checks at the end of a run, when the logs are known whole, that each transaction over several
 * keys took effect as if in one step, at the moment when its commit record was committed.
 *
 * A part is what a transaction writes to one key, and the part of the last key that it writes, in a
 * fixed order of keys, is the commit record. The other keys are prepared (locked) before it, and
 * their parts are stored after it. A position is a number in the global order of events, and a
 * deadline is the highest one that the commit may take. A try is one attempt at a transaction, and
 * has its own transaction id. These must hold:
 *
 * - All parts are stored, by one try that wasn't aborted, or none is. Users were told nothing else.
 * - The commit record's position lies after the prepares, within the deadline, and before the other
 *   parts. A backup up to any position therefore has no part without its commit record.
 * - Watched keys were unchanged at the commit, and nothing changes a key between the commit and its
 *   part. Transactions on one key are stored in the order of their commits.
 * - A linearizable read that began after the commit sees the part, and so does a later read from a
 *   replica that had reached the commit.
 *
 * A `cross` is such a transaction. Each key in the real bucket has a `tx`, which is `placed` if it
 * is in the log, and has no events if the key is only watched. A key with NO_TX lies in the
 * neighbour, a modelled second bucket. A cross that `borrows` reuses the parts of others, and an
 * `old` one was made before old copies of the disks were put back. A watermark is a count of a
 * partition's events, and a partition's `marks` say when, and at which log index, that count was
 * committed. */
#include "tests/sim/cluster/cl_oracle.h"

/* A read of a stream, or a query of a key, up to the watermark of its answer. */
struct stream_read {
    uint32_t stream; /* NO_STREAM: a query */
    uint64_t watermark, asked_ns, idx;
    struct uuid key;
};

static bool is_committed(struct oracle *oracle, struct cross *cross);
static void judge_told(struct oracle *oracle, const struct cross *cross);
static void judge_tries(struct oracle *oracle, struct cross *cross);
static void judge_positions(struct oracle *oracle, struct cross *cross,
                            const struct oracle_try *try);
static void judge_key(struct oracle *oracle, const struct cross *cross, const struct tx *own,
                      bool decides);
static void judge_reads(struct oracle *oracle, const struct cross *cross, const struct tx *part);

static struct tx *tx_of(const struct oracle *oracle, const struct cross_key *key)
{
    return key->tx != NO_TX ? oracle->model.txs[key->tx] : NULL;
}

void oracle_on_stream_read(struct oracle *oracle, uint32_t stream, uint64_t watermark,
                           uint64_t asked_ns, uint64_t idx)
{
    BUF_PUSH(struct stream_read, &oracle->cross.reads,
             ((struct stream_read){stream, watermark, asked_ns, idx, {{0}}}));
}

void oracle_on_key_read(struct oracle *oracle, const struct uuid *key, uint64_t watermark,
                        uint64_t asked_ns, uint64_t idx)
{
    BUF_PUSH(struct stream_read, &oracle->cross.reads,
             ((struct stream_read){NO_STREAM, watermark, asked_ns, idx, *key}));
}

void oracle_serial_at_rest(struct oracle *oracle)
{
    const struct model *model = &oracle->model;
    for (uint32_t i = 0; i < model_cross_count(model) && !oracle_failed(oracle); i++) {
        struct cross *cross = model_cross(model, i);
        cross->committed = !cross->borrows && is_committed(oracle, cross) && !cross->old;
        if (cross->committed)
            judge_told(oracle, cross);
    }
    for (size_t i = 0; i < BUF_COUNT(struct oracle_try, &oracle->cross.tries); i++) {
        const struct oracle_try *try = &BUF_ITEMS(struct oracle_try, &oracle->cross.tries)[i];
        const struct cross *cross = model_cross(model, try->cross);
        if (try->committing && !cross->old &&
            (!cross->committed || !uuid_equal(&cross->winner, &try->id)))
            oracle_fail(oracle, "all or nothing",
                        "a try of transaction %u is settled as committed, without a commit record",
                        cross->index);
    }
    for (uint32_t i = 0; i < model_cross_count(model) && !oracle_failed(oracle); i++) {
        struct cross *cross = model_cross(model, i);
        if (!cross->committed)
            continue;
        oracle->totals.cross_stored++;
        judge_tries(oracle, cross);
        oracle_cross_took_effect(oracle, cross);
        for (uint32_t k = 0; k < cross->key_count && !oracle_failed(oracle); k++) {
            const struct tx *tx = tx_of(oracle, &cross->keys[k]);
            if (tx == NULL)
                continue;
            judge_key(oracle, cross, tx, &cross->keys[k] == cross_commit_key(cross));
            judge_reads(oracle, cross, tx);
        }
    }
}

/* --- all or nothing --- */

/* Tells whether the commit record is stored, and checks that all other parts agree. Where old
 * copies of the disks were put back, the neighbour (the modelled second bucket) has begun anew, and
 * knows nothing. */
static bool is_committed(struct oracle *oracle, struct cross *cross)
{
    const struct cross_key *last = cross_commit_key(cross);
    const struct tx *record = tx_of(oracle, last);
    const bool committed = record != NULL ? record->placed : last->position != 0;
    cross->winner = record != NULL ? record->id : last->stored_by;
    for (uint32_t i = 0; i < cross->key_count; i++) {
        const struct cross_key *key = &cross->keys[i];
        const struct tx *tx = tx_of(oracle, key);
        if (!key->writes || (cross->old && (tx == NULL || record == NULL)))
            continue;
        if ((tx != NULL ? tx->placed : key->position != 0) != committed)
            oracle_fail(oracle, "all or nothing",
                        "transaction %u is %scommitted, and its part %u (tx %d) is %sstored",
                        cross->index, committed ? "" : "not ", i, (int)key->tx,
                        committed ? "not " : "");
        else if (committed && !uuid_equal(tx != NULL ? &tx->id : &key->stored_by, &cross->winner))
            oracle_fail(oracle, "all or nothing",
                        "the parts of transaction %u have different transaction ids", cross->index);
    }
    if (!committed || record == NULL || cross->old)
        return committed;
    const struct oracle_mark *mark = oracle->partitions[record->partition].marks;
    while (mark->count <= record->first_seq)
        mark++;
    cross->commit_ns = mark->time_ns;
    cross->commit_idx = mark->idx;
    if (oracle_tx_of(oracle, record->index)->refused_at > record->first_seq)
        oracle_fail(oracle, "tokens", "the commit of transaction %u was stored, and then refused",
                    cross->index);
    return true;
}

/* A committed transaction was acknowledged, or its user was left `uncertain`. No call that began
 * after the commit may be refused for what is stored, as it must be recognised as a repeat. */
static void judge_told(struct oracle *oracle, const struct cross *cross)
{
    if (!cross->acked && !cross->uncertain)
        oracle_fail(oracle, "all or nothing", "transaction %u was refused, and is stored",
                    cross->index);
    if (cross->refused_ns > cross->commit_ns)
        oracle_fail(oracle, "tokens",
                    "transaction %u was committed at %lu ms, sent again at %lu ms, and refused",
                    cross->index, cross->commit_ns / MS, cross->refused_ns / MS);
}

static void judge_tries(struct oracle *oracle, struct cross *cross)
{
    const struct oracle_try *try = oracle_find_try(oracle, &cross->winner);
    if (try == NULL || try->cross != cross->index || try->aborting || try->denied)
        oracle_fail(oracle, "all or nothing", "transaction %u is stored by a try that %s",
                    cross->index, try == NULL ? "nobody made" : "was aborted");
    else
        judge_positions(oracle, cross, try);
}

/* A backup up to any position has all prepares if it has the commit, and no part without it. */
static void judge_positions(struct oracle *oracle, struct cross *cross,
                            const struct oracle_try *try)
{
    const struct cross_key *last = cross_commit_key(cross);
    const struct tx *record = tx_of(oracle, last);
    const uint64_t first = record != NULL ? record->position : last->position;
    const uint64_t end = first + (record != NULL ? record->count : 1);
    if (first <= try->prepared_at || first > try->deadline)
        oracle_fail(oracle, "cuts",
                    "transaction %u is committed at %lu; it was prepared at %lu, until %lu",
                    cross->index, first, try->prepared_at, try->deadline);
    for (uint32_t i = 0; i < cross->key_count; i++) {
        const struct cross_key *key = &cross->keys[i];
        const uint64_t position = key->tx != NO_TX ? tx_of(oracle, key)->position : key->position;
        if (key != last && key->writes && position < end)
            oracle_fail(oracle, "cuts", "transaction %u is committed at %lu, and has a part at %lu",
                        cross->index, first, position);
    }
}

/* --- one serial order --- */

static uint64_t committed_at(const struct oracle *oracle, uint32_t partition, uint64_t idx)
{
    const struct oracle_partition *p = &oracle->partitions[partition];
    uint64_t at = p->mark_count;
    while (at > 0 && p->marks[at - 1].idx > idx)
        at--;
    return at > 0 ? p->marks[at - 1].count : 0;
}

static bool changes_key(const struct model *model, const struct tx *tx, const struct uuid *key)
{
    for (size_t i = 0; tx->deletes && i < BUF_COUNT(struct tx_ask, &tx->asks); i++) {
        if (uuid_equal(&model->streams[BUF_ITEMS(struct tx_ask, &tx->asks)[i].stream].key, key))
            return true;
    }
    return uuid_equal(&tx->key, key);
}

/* The log must be as if the key had been written, or compared, at the moment of the commit: nothing
 * gets in before the part, and nothing that was committed earlier comes behind. The model checks
 * the conditions of a part where it stands. `decides` means that this key's part is the commit
 * record. */
static void judge_key(struct oracle *oracle, const struct cross *cross, const struct tx *own,
                      bool decides)
{
    const struct model *model = &oracle->model;
    const struct partition_log *log = &model->partitions[own->partition];
    const uint64_t then =
        decides ? own->first_seq : committed_at(oracle, own->partition, cross->commit_idx);
    if (own->count == 0 && !model_guards_hold(model, own, then))
        oracle_fail(oracle, "serializable",
                    "transaction %u was committed at p%u seq %lu, and what it watches had changed",
                    cross->index, own->partition, then);
    if (own->count == 0)
        oracle_judge_conditions(oracle, own, then);
    for (uint64_t at = then; at < log->count && !oracle_failed(oracle); at++) {
        const struct tx *tx = model->txs[log->slots[at].tx];
        if (tx == own || !changes_key(model, tx, &own->key))
            continue;
        if (own->count > 0 && at < own->first_seq)
            oracle_fail(
                oracle, "serializable",
                "transaction %u was committed at p%u seq %lu; tx %u changes its key at %lu, "
                "before its part",
                cross->index, own->partition, then, tx->index, at);
        const struct cross *other = tx_is_part(tx) ? model_cross(model, tx->cross) : NULL;
        if (other != NULL && other->committed && other->commit_ns < cross->commit_ns)
            oracle_fail(
                oracle, "serializable",
                "transaction %u was committed before %u, and stands behind it at p%u seq %lu",
                other->index, cross->index, own->partition, at);
    }
}

/* Fails if a read ended before the part although it began after the commit. A read's `idx` is the
 * log index that its replica had committed, or UINT64_MAX if the read was linearizable. */
static void judge_reads(struct oracle *oracle, const struct cross *cross, const struct tx *part)
{
    for (size_t i = 0; i < BUF_COUNT(struct stream_read, &oracle->cross.reads); i++) {
        const struct stream_read *read = &BUF_ITEMS(struct stream_read, &oracle->cross.reads)[i];
        if (read->asked_ns <= cross->commit_ns || read->idx < cross->commit_idx ||
            read->watermark > part->first_seq)
            continue;
        const bool is_query = read->stream == NO_STREAM;
        for (uint32_t k = 0; k < part->count; k++) {
            if (is_query ? uuid_equal(&part->key, &read->key)
                         : part->events[k].stream == read->stream)
                oracle_fail(oracle, "whole reads",
                            "transaction %u was committed at %lu us; a read of %s at %lu us (%s) "
                            "lacks its part at p%u seq %lu",
                            cross->index, cross->commit_ns / US,
                            is_query ? "its key" : oracle->model.streams[read->stream].name,
                            read->asked_ns / US,
                            read->idx == UINT64_MAX ? "linearizable" : "of a current replica",
                            part->partition, part->first_seq);
        }
    }
}

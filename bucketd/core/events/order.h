/* The order of appends across leader changes. Each sender numbers its unanswered appends without
 * holes. After an answer that leaves the outcome open it begins a new epoch, and sends them again
 * from the oldest on, numbered from 0. So this replica recognizes an append that comes late from an
 * older epoch, or that has overtaken a lost one, and refuses it. The order is known only while this
 * replica leads.
 *
 * A *chain* is a client's series of appends, of which each is stored only after all earlier ones.
 * Each has a GUARD_CHAIN with its number, and the leader counts how many in a row it has stored or
 * found stored. A chain that it doesn't know, or has forgotten, has the count 0, which stops it. */
#pragma once

#include "common/err.h"
#include "proto/messages.h"

/* Where a sender of appends is in its order. */
struct origin {
    uint64_t id, epoch, next;
    bool broken; /* an append of this epoch failed: those behind it fail too */
};

/* Only the latest chains are kept. A client begins a new one for each round trip. */
#define ORDER_CHAINS_MAX 64U

struct chain_count {
    struct uuid token;
    uint64_t stored;
};

/* Zeroed is empty. */
struct order {
    struct origin *origins;
    uint32_t len;
    uint32_t newest_chain;
    struct chain_count chains[ORDER_CHAINS_MAX]; /* a ring */
};

/* The request is the next one of its sender, or has none. ERR_ORDER. Changes nothing. */
enum err order_check(const struct order *order, const struct msg_append_req *req);
/* The request was accepted. */
void order_take(struct order *order, const struct msg_append_req *req);
/* An accepted request failed and will be sent again: those behind it must not overtake it. */
void order_break(struct order *order, const struct msg_append_req *req);
/* An earlier request of its epoch has failed, or a newer epoch has begun. */
bool order_is_broken(const struct order *order, const struct msg_append_req *req);
/* The append with this GUARD_CHAIN is the next one of its chain. */
bool order_chain_holds(const struct order *order, const struct rec_guard *guard);
/* The events of a request with APPEND_CHAINED are in the log, since now or earlier. */
void order_chain_advance(struct order *order, const struct msg_append_req *req);
/* Empties it and releases its memory. */
void order_forget(struct order *order);

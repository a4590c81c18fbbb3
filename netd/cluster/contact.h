/* Decides whether this node is cut off from its cluster, and when its clients must learn of a
 * change. The module is pure. */
#pragma once

#include <stdint.h>

#include "common/limits.h"

/* A node that loses one connection may be about to lose the others. It invites no client before
 * that has shown. */
#define CONTACT_SETTLE_MS 1000U

/* A node's count of the nodes and leaders that it hears, including itself. */
struct census {
    uint32_t nodes, nodes_alive;
    uint32_t buckets_led; /* matters only if the nodes that are alive are no majority */
    bool is_stalled;      /* the node is stalled, and no other one works in its place */
    uint64_t losses;      /* changes whenever the node loses contact with another */
};

/* The struct starts zeroed. */
struct contact {
    bool is_cut_off, is_stalled;
    uint64_t losses;
    uint64_t invite_at_ms, dismiss_at_ms; /* 0: not due */
    /* The last enum contact_news that clients have got about each node. */
    uint8_t news[NODE_COUNT_MAX];
    bool was_misnamed; /* a client has asked for another cluster, and the log has said so */
};

enum contact_action {
    CONTACT_NOTHING,
    CONTACT_INVITE,  /* another node was lost: its clients may come here */
    CONTACT_DISMISS, /* no event will arrive here: clients that wait for one should leave */
};

/* The news about another node that clients can be told. */
enum contact_news {
    CONTACT_NEWS_NONE,
    CONTACT_NEWS_JOINED, /* the node is heard for the first time */
    CONTACT_NEWS_LOST,
    CONTACT_NEWS_BACK,
};

/* The node hears no majority and knows no leader. Without a majority, the first of two nodes still
 * leads, and so may any node if buckets have fewer replicas than there are nodes. */
bool census_is_cut_off(const struct census *census);
/* Whether this node names itself as the master to Sentinel clients. */
static inline bool contact_serves(const struct contact *contact)
{
    return !contact->is_cut_off && !contact->is_stalled;
}
/* Call it at least every 100 ms. It dismisses once, after the node was cut off for patience_ms. */
enum contact_action contact_update(struct contact *contact, const struct census *census,
                                   uint64_t now_ms, uint64_t patience_ms);
/* Returns the news about a node that clients haven't been told yet. After a loss, news waits as the
 * invitation does: a node that is about to be cut off would leave its clients with the few nodes
 * that it still hears. */
enum contact_news contact_take_news(struct contact *contact, uint32_t node, bool is_heard,
                                    uint64_t now_ms);

/* A node that has been cut off for `patience_ms` *dismisses* its waiting clients, once. A node that
 * has lost a peer, but isn't cut off CONTACT_SETTLE_MS later, *invites* that peer's clients. News
 * of single peers waits as long, and is given once for each change.
 *
 * Both actions serve clients that fail over by Redis Sentinel's protocol. To dismiss is to close a
 * connection that waits for events, so that its client tries another node. To invite is to announce
 * this node as the master. */
#include "netd/cluster/contact.h"

bool census_is_cut_off(const struct census *census)
{
    return 2 * census->nodes_alive <= census->nodes && census->buckets_led == 0;
}

enum contact_action contact_update(struct contact *contact, const struct census *census,
                                   uint64_t now_ms, uint64_t patience_ms)
{
    bool is_cut_off = census_is_cut_off(census);
    if (is_cut_off != contact->is_cut_off)
        contact->dismiss_at_ms = is_cut_off ? now_ms + patience_ms : 0;
    contact->is_cut_off = is_cut_off;
    contact->is_stalled = census->is_stalled;
    if (census->losses != contact->losses)
        contact->invite_at_ms = now_ms + CONTACT_SETTLE_MS;
    contact->losses = census->losses;

    /* An invitation stays due while the node is cut off: the lost node may still be missing when a
     * majority is back. */
    uint64_t *due_ms = is_cut_off ? &contact->dismiss_at_ms : &contact->invite_at_ms;
    if (*due_ms == 0 || now_ms < *due_ms)
        return CONTACT_NOTHING;
    *due_ms = 0;
    return is_cut_off ? CONTACT_DISMISS : CONTACT_INVITE;
}

enum contact_news contact_take_news(struct contact *contact, uint32_t node, bool is_heard,
                                    uint64_t now_ms)
{
    const enum contact_news last = contact->news[node];
    const bool was_heard = last == CONTACT_NEWS_JOINED || last == CONTACT_NEWS_BACK;
    if (is_heard == was_heard || now_ms < contact->invite_at_ms)
        return CONTACT_NEWS_NONE;
    enum contact_news news = CONTACT_NEWS_LOST;
    if (is_heard)
        news = last == CONTACT_NEWS_NONE ? CONTACT_NEWS_JOINED : CONTACT_NEWS_BACK;
    contact->news[node] = (uint8_t)news;
    return news;
}

/* Compares this node's data format with those that its peers have told (formats.h). */
#include "netd/cluster/formats.h"

void formats_init(struct formats *formats, struct peers *peers, uint64_t own, uint64_t knows)
{
    *formats = (struct formats){.peers = peers, .knows = knows, .own = own, .asked = own};
}

void formats_update(struct formats *formats, uint64_t now_ms)
{
    struct peers *peers = formats->peers;
    uint64_t known = formats->knows;
    bool is_written = true;
    struct peer_info info;
    for (uint32_t node = 0; peers != NULL && node < peers_count(peers); node++) {
        /* A node that was removed and has left stays in the list, but is never heard again. */
        if (!peers_get_node(peers, node, &info) || (info.removed && !info.alive))
            continue;
        known = min_u64(known, info.boot != 0 ? info.knows : 0);
        is_written &= !info.alive || info.format >= formats->own;
    }
    const uint64_t heard = peers != NULL ? peers_format_heard(peers) : 0;
    formats->wanted = max_u64(known, min_u64(heard, formats->knows));
    if (!is_written && formats->wait_until_ms == 0)
        formats->wait_until_ms = now_ms + FORMATS_WAIT_MS_MAX;
    const bool appends_wait = !is_written && now_ms < formats->wait_until_ms;
    formats->has_wait_ended |= formats->appends_wait && !appends_wait;
    formats->appends_wait = appends_wait;
    if (peers != NULL && !appends_wait)
        peers_send_format(peers, formats->own);
}

uint64_t formats_take_question(struct formats *formats)
{
    if (formats->wanted <= formats->asked)
        return 0;
    formats->asked = formats->wanted;
    return formats->wanted;
}

void formats_on_raised(struct formats *formats, uint64_t format, uint64_t now_ms)
{
    if (format <= formats->own)
        return;
    formats->own = format;
    formats->wait_until_ms = 0;
    if (formats->peers != NULL)
        peers_set_format(formats->peers, format);
    formats_update(formats, now_ms);
}

bool formats_take_news(struct formats *formats)
{
    const bool has_ended = formats->has_wait_ended;
    formats->has_wait_ended = false;
    return has_ended;
}

/* Chooses the addresses at which netd tries to reach another node, and which node the TLS handshake
 * expects there. A *dial* is the outgoing connection to one node, or to a *seed*: an entry of
 * network.peers whose node isn't known.
 *
 * One pass of tries covers the addresses of the node's name, then those that were learned, then
 * hints. A learned address is one that the node has announced, that its hello came from, or at
 * which it has answered the question "who is there?" (PEER_WHO), unless that was a hint. No
 * address is trusted: a connection counts only after the handshake has proved the node.
 *
 * If the node at an address refuses the handshake, it is asked who it is, because it may be another
 * node of this cluster. */
#include "netd/peers/wire_internal.h"

static void add_address(struct dial *dial, const struct sockaddr_storage *address);
static unsigned find(const struct sockaddr_storage *list, unsigned count,
                     const struct sockaddr_storage *address);

void peer_wire_heard_at(struct peer_wire *wire, uint32_t node, const char *address)
{
    struct dial *dial = &wire->dials[node];
    struct sockaddr_storage heard = {0};
    socklen_t len;
    if (!address_parse(address, &heard, &len))
        return;
    /* The newest address comes first, and the oldest is dropped if the list is full. */
    unsigned at = find(dial->heard, dial->heard_count, &heard);
    if (at == PEER_HEARD_MAX)
        at--;
    else if (at == dial->heard_count)
        dial->heard_count++;
    memmove(dial->heard + 1, dial->heard, at * sizeof heard);
    dial->heard[0] = heard;
}

/* address_next is one past the address in use, here and below. */
bool addresses_is_hint(const struct dial *dial)
{
    return dial->address_next > dial->hints_from;
}

bool peer_wire_by_heard(const struct peer_wire *wire, uint32_t node)
{
    const struct dial *dial = &wire->dials[node];
    return dial->state == DIAL_CONNECTED && dial->address_next > dial->heard_from &&
           !addresses_is_hint(dial);
}

bool peer_wire_by_hint(const struct peer_wire *wire, uint32_t node)
{
    const struct dial *dial = &wire->dials[node];
    return dial->state == DIAL_CONNECTED && addresses_is_hint(dial);
}

const char *peer_wire_address(const struct peer_wire *wire, uint32_t node)
{
    const struct dial *dial = &wire->dials[node];
    return dial->state == DIAL_CONNECTED ? dial->address : "";
}

bool addresses_take_literal(struct dial *dial)
{
    struct sockaddr_storage address = {0}; /* both functions write also where they fail */
    const char *host = dial->peer->host;
    if (uv_ip4_addr(host, dial->peer->port, (struct sockaddr_in *)&address) != 0 &&
        (strchr(host, ':') == NULL ||
         uv_ip6_addr(host, dial->peer->port, (struct sockaddr_in6 *)&address) != 0))
        return false;
    dial->named[0] = address;
    dial->named_count = 1;
    return true;
}

void addresses_collect(struct dial *dial)
{
    const struct peer_wire_callbacks *callbacks = &dial->wire->callbacks;
    dial->address_count = dial->address_next = 0;
    for (unsigned i = 0; i < dial->named_count; i++)
        add_address(dial, &dial->named[i]);
    dial->heard_from = dial->address_count;
    for (unsigned i = 0; i < dial->heard_count; i++)
        add_address(dial, &dial->heard[i]);
    dial->hints_from = dial->address_count;
    if (callbacks->hints != NULL && !dial->is_seed)
        dial->address_count += callbacks->hints(callbacks->ctx, dial->node,
                                                dial->addresses + dial->hints_from, PEER_HINTS_MAX);
    for (unsigned i = 0; i < dial->address_count; i++)
        wire_add_neighbour(dial->wire, (const struct sockaddr *)&dial->addresses[i]);
}

void addresses_on_proven(struct dial *dial)
{
    dial->heard_count = 0;
    if (peer_wire_by_heard(dial->wire, dial->node))
        dial->heard[dial->heard_count++] = *addresses_current(dial);
}

static void add_address(struct dial *dial, const struct sockaddr_storage *address)
{
    if (find(dial->addresses, dial->address_count, address) == dial->address_count &&
        !(dial->is_seed && addresses_is_in_use(dial->wire, address)))
        dial->addresses[dial->address_count++] = *address;
}

bool addresses_is_in_use(const struct peer_wire *wire, const struct sockaddr_storage *address)
{
    char text[ADDRESS_TEXT_LEN];
    address_print((const struct sockaddr *)address, true, text);
    for (uint32_t node = 0; node < wire->node_count; node++) {
        if (strcmp(peer_wire_address(wire, node), text) == 0)
            return true;
    }
    return false;
}

/* Returns `count` if the list lacks the address. */
static unsigned find(const struct sockaddr_storage *list, unsigned count,
                     const struct sockaddr_storage *address)
{
    char wanted[ADDRESS_TEXT_LEN];
    char text[ADDRESS_TEXT_LEN];
    address_print((const struct sockaddr *)address, true, wanted);
    for (unsigned i = 0; i < count; i++) {
        address_print((const struct sockaddr *)&list[i], true, text);
        if (strcmp(text, wanted) == 0)
            return i;
    }
    return count;
}

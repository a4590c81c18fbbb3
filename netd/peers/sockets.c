/* What the connections that we make and those that are made to us have in common. */
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <xxhash.h>

#include "common/address.h"
#include "netd/peers/wire_internal.h"

/* At most so many bytes wait in the kernel, because urgent messages can't overtake them there. */
#define UNSENT_BYTES_MAX (128 << 10)

void wire_handle_closed(struct peer_wire *wire)
{
    if (--wire->open_handles > 0 || !wire->closing)
        return;
    for (uint32_t node = 0; node < wire->node_count; node++)
        buf_release(&wire->dials[node].out);
    peer_tls_keys_free(wire->keys);
    free(wire->dials);
    free(wire);
}

static uint32_t bit_of(const struct peer_wire *wire, const struct sockaddr *address)
{
    struct span ip = address_ip(address);
    return (uint32_t)(XXH3_64bits_withSeed(ip.ptr, ip.len, wire->hash_seed) % NEIGHBOUR_BITS);
}

void wire_add_neighbour(struct peer_wire *wire, const struct sockaddr *address)
{
    uint32_t bit = bit_of(wire, address);
    wire->neighbours[bit / 8] |= (uint8_t)(1u << bit % 8);
}

bool wire_is_neighbour(const struct peer_wire *wire, const struct sockaddr *address)
{
    uint32_t bit = bit_of(wire, address);
    return (wire->neighbours[bit / 8] >> bit % 8 & 1) != 0;
}

void wire_tune(struct peer_wire *wire, uv_tcp_t *tcp)
{
    uv_os_fd_t fd;
    unsigned timeout_ms = wire->user_timeout_ms;
    int unsent_bytes = UNSENT_BYTES_MAX;
    uv_tcp_nodelay(tcp, 1);
    uv_tcp_keepalive(tcp, 1, 5);
    if (uv_fileno((uv_handle_t *)tcp, &fd) != 0)
        return;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &timeout_ms, sizeof timeout_ms);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent_bytes, sizeof unsent_bytes);
}

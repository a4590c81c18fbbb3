/* Chooses the address that a client is given for another node. A specific listen address is given
 * as it is. A wildcard is replaced by the IP at which this node reaches the other one, or by the IP
 * that the client has dialled if both nodes share a machine. A loopback listener is given only to a
 * client on the same machine. */
#include "netd/peers/endpoints.h"

#include <arpa/inet.h>
#include <string.h>

#include "common/address.h"

static struct endpoint endpoint_at(const char *host, uint16_t port);
static bool is_any(const char *host);
static bool is_loopback(const char *host);
static bool is_v6(const char *ip);

struct endpoint endpoint_parse(const char *address)
{
    if (address[0] == '\0')
        return (struct endpoint){0};
    const size_t brackets = address[0] == '[';
    const size_t len = (size_t)(strrchr(address, ':') - address) - (2 * brackets);
    return endpoint_of(span_of(address + brackets, len), address_port(address));
}

struct endpoint endpoint_of(struct span host, uint64_t port)
{
    struct endpoint endpoint = {0};
    if (host.len == 0 || host.len >= sizeof endpoint.host || port > UINT16_MAX)
        return endpoint;
    /* Sentinel's messages separate their fields by spaces. */
    for (size_t i = 0; i < host.len; i++) {
        if (host.ptr[i] <= ' ')
            return endpoint;
    }
    memcpy(endpoint.host, host.ptr, host.len);
    endpoint.port = (uint16_t)port;
    return endpoint;
}

bool endpoint_equal(const struct endpoint *a, const struct endpoint *b)
{
    return a->port == b->port && strcmp(a->host, b->host) == 0;
}

struct endpoints endpoints_of_config(const struct config *config)
{
    struct endpoints own = {
        .client = endpoint_parse(config->network.client_address),
        .sentinel = endpoint_parse(config->network.sentinel_address),
        .is_announced = config->network.announced_address[0] != '\0',
    };
    if (!own.is_announced)
        return own;
    const uint16_t mapped = (uint16_t)config->network.announced_sentinel_port;
    own.client = endpoint_parse(config->network.announced_address);
    if (own.sentinel.port != 0)
        own.sentinel = endpoint_at(own.client.host, mapped != 0 ? mapped : own.sentinel.port);
    return own;
}

struct endpoint endpoint_for_client(const struct endpoint *listener, const char *node_ip,
                                    const char *dialled_ip)
{
    const struct endpoint none = {0};
    const bool is_neighbour = is_loopback(node_ip); /* the other node runs on this machine */
    if (is_loopback(listener->host))
        return is_neighbour && is_loopback(dialled_ip) ? *listener : none;
    if (!is_any(listener->host))
        return *listener;
    const char *ip = is_neighbour && !is_loopback(dialled_ip) ? dialled_ip : node_ip;
    /* [::] takes IPv4, too, but 0.0.0.0 takes no IPv6. */
    return is_v6(ip) && !is_v6(listener->host) ? none : endpoint_at(ip, listener->port);
}

static struct endpoint endpoint_at(const char *host, uint16_t port)
{
    return endpoint_of(span_str(host), port);
}

static bool is_any(const char *host)
{
    char address[ADDRESS_TEXT_LEN];
    address_join(host, 0, address);
    return address_is_any(address);
}

static bool is_loopback(const char *host)
{
    struct in6_addr v6;
    struct in_addr v4;
    if (inet_pton(AF_INET6, host, &v6) == 1)
        return IN6_IS_ADDR_LOOPBACK(&v6);
    return inet_pton(AF_INET, host, &v4) == 1 && ntohl(v4.s_addr) >> 24U == IN_LOOPBACKNET;
}

static bool is_v6(const char *ip)
{
    return strchr(ip, ':') != NULL;
}

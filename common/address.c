/* IP:PORT becomes a socket's address, and a socket's address IP:PORT. */
#include "common/address.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

bool address_parse(const char *text, struct sockaddr_storage *ret_address, socklen_t *ret_len)
{
    const char *colon = strrchr(text, ':');
    bool v6 = text[0] == '[';
    size_t len = colon == NULL ? 0 : (size_t)(colon - text);
    char ip[INET6_ADDRSTRLEN + 2] = {0};
    if (len == 0 || len >= sizeof ip || (v6 && colon[-1] != ']') || colon[1] == '\0' ||
        colon[1 + strspn(colon + 1, "0123456789")] != '\0')
        return false;
    unsigned long port = strtoul(colon + 1, NULL, 10);
    memcpy(ip, text + v6, v6 ? len - 2 : len);
    struct sockaddr_in *in = (struct sockaddr_in *)ret_address;
    struct sockaddr_in6 *in6 = (struct sockaddr_in6 *)ret_address;
    *ret_address = (struct sockaddr_storage){.ss_family = v6 ? AF_INET6 : AF_INET};
    *ret_len = v6 ? sizeof *in6 : sizeof *in;
    *(v6 ? &in6->sin6_port : &in->sin_port) = htons((uint16_t)port);
    void *to = v6 ? (void *)&in6->sin6_addr : &in->sin_addr;
    return port <= 65535 && inet_pton(ret_address->ss_family, ip, to) == 1;
}

struct span address_ip(const struct sockaddr *address)
{
    if (address->sa_family != AF_INET6)
        return span_of(&((const struct sockaddr_in *)address)->sin_addr, 4);
    const struct in6_addr *ip = &((const struct sockaddr_in6 *)address)->sin6_addr;
    return IN6_IS_ADDR_V4MAPPED(ip) ? span_of(ip->s6_addr + 12, 4) : span_of(ip->s6_addr, 16);
}

bool address_is_own_machine(int fd, const struct sockaddr_storage *from)
{
    struct sockaddr_storage own;
    socklen_t len = sizeof own;
    struct span ip = address_ip((const struct sockaddr *)from);
    if (ip.len == 4 && ip.ptr[0] == 127)
        return true;
    /* True for ::1, too: both ends of such a connection have the same address. */
    return getsockname(fd, (struct sockaddr *)&own, &len) == 0 &&
           own.ss_family == from->ss_family &&
           span_equal(address_ip((const struct sockaddr *)&own), ip);
}

void address_print(const struct sockaddr *address, bool port, char to[static ADDRESS_TEXT_LEN])
{
    const struct sockaddr_in *in = (const struct sockaddr_in *)address;
    const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)address;
    bool v6 = address->sa_family == AF_INET6;
    char ip[INET6_ADDRSTRLEN];
    const void *from = v6 ? (const void *)&in6->sin6_addr : &in->sin_addr;
    if (inet_ntop(address->sa_family, from, ip, sizeof ip) == NULL)
        snprintf(to, ADDRESS_TEXT_LEN, "?");
    else if (port)
        snprintf(to, ADDRESS_TEXT_LEN, v6 ? "[%s]:%u" : "%s:%u", ip,
                 ntohs(v6 ? in6->sin6_port : in->sin_port));
    else
        snprintf(to, ADDRESS_TEXT_LEN, "%s", ip);
}

bool address_is_any(const char *text)
{
    static const uint8_t zeros[16];
    struct sockaddr_storage address;
    socklen_t len;
    if (!address_parse(text, &address, &len))
        return false;
    struct span ip = address_ip((const struct sockaddr *)&address);
    return memcmp(ip.ptr, zeros, ip.len) == 0;
}

uint16_t address_port(const char *text)
{
    return (uint16_t)strtoul(strrchr(text, ':') + 1, NULL, 10);
}

void address_join(const char *ip, uint16_t port, char to[static ADDRESS_TEXT_LEN])
{
    snprintf(to, ADDRESS_TEXT_LEN, strchr(ip, ':') != NULL ? "[%.50s]:%u" : "%.50s:%u", ip, port);
}

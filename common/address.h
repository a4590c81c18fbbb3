/* Addresses as text, and back: IPv4:PORT or [IPv6]:PORT. */
#pragma once

#include <stdbool.h>
#include <sys/socket.h>

#include "common/bytes.h"

#define ADDRESS_TEXT_LEN 64u /* with the terminating NUL */

/* Where it returns false, *ret_address and *ret_len are undefined. */
bool address_parse(const char *text, struct sockaddr_storage *ret_address, socklen_t *ret_len);
/* A view of the IP: 4 bytes, also of an IPv4 address in IPv6's form, or 16. */
struct span address_ip(const struct sockaddr *address);
/* The connected socket's other end, *from, is on this machine. */
bool address_is_own_machine(int fd, const struct sockaddr_storage *from);
/* port false: the IP alone, without brackets. "?" for an address of another family. */
void address_print(const struct sockaddr *address, bool port, char to[static ADDRESS_TEXT_LEN]);
/* Of an address that address_parse takes: it is 0.0.0.0 or [::], and so names no machine; its
 * port. */
bool address_is_any(const char *text);
uint16_t address_port(const char *text);
/* An IP as address_print gives it, with a port. */
void address_join(const char *ip, uint16_t port, char to[static ADDRESS_TEXT_LEN]);

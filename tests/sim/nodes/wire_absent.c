/* Stubs the parts of netd/peers/wire.h and netd/discovery/mdns.h that have nothing to do in the
 * simulators of whole nodes, so that the core of netd, a node's network process, links. There,
 * addresses never change, and no connection is unauthenticated. */
#include "common/assert.h"
#include "netd/discovery/mdns.h"
#include "netd/peers/wire.h"

#pragma GCC diagnostic ignored "-Wunused-parameter"
/* NOLINTBEGIN(misc-unused-parameters) */
/* clang-format off */
void peer_wire_heard_at(struct peer_wire *wire, uint32_t node, const char *address) {}
void peer_wire_ask(struct peer_wire *wire, unsigned seed, const struct config_peer *name) {}
void peer_source_believe(struct peer_source *source) {}
bool peer_wire_by_heard(const struct peer_wire *wire, uint32_t node) { return false; }
bool peer_wire_by_hint(const struct peer_wire *wire, uint32_t node) { return false; }
bool peer_source_joins(const struct peer_source *source) { return false; }
const struct sockaddr *peer_wire_judge(struct peer_wire *wire, uint32_t node, bool alive)
{ return NULL; }

/* Never called. */
void peer_wire_close(struct peer_wire *wire) { abort(); }
bool peer_source_answer(struct peer_source *source, struct span bytes) { abort(); }
struct mdns *mdns_new(struct netd_env *env, const struct config *config, const struct log *log,
                      const struct uuid *cluster_id) { abort(); }
void mdns_close(struct mdns *mdns) { abort(); }
void mdns_tick(struct mdns *mdns) { abort(); }
void mdns_goodbye(struct mdns *mdns) { abort(); }
void mdns_add_node(struct mdns *mdns, uint32_t node) { abort(); }
void mdns_set_alive(struct mdns *mdns, uint32_t node, bool alive) { abort(); }
void mdns_prove(struct mdns *mdns, uint32_t node, const struct sockaddr *address) { abort(); }
void mdns_print_stats(const struct mdns *mdns, struct buf *out) { abort(); }
unsigned mdns_addresses(const struct mdns *mdns, uint32_t node, struct sockaddr_storage *to,
                        unsigned max) { abort(); }
/* clang-format on */
/* NOLINTEND(misc-unused-parameters) */

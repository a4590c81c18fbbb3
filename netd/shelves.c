/* Maps the read caches of this node's buckets read-only, and gives them to the router. netd
 * inherits them as consecutive descriptors from `fd` on, in the order of bucket.ids, or of all
 * buckets. If one can't be mapped, that bucket's reads go to its process. */
#include "netd/loop.h"
#include "proto/shelf_map.h"

void netd_map_shelves(struct netd *netd, int fd, unsigned count)
{
    const struct config *config = netd->services.config;
    for (unsigned i = 0; i < count; i++) {
        struct shelf shelf;
        if (shelf_map(&shelf, fd + (int)i, false, config))
            router_set_shelf(netd->services.router,
                             config->bucket.ids_count > 0 ? config->bucket.ids[i] : i, &shelf);
    }
}

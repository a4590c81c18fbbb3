/* Maps the shelves of this node's buckets. */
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

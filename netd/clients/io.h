/* The interface between the clients' core and the outside: the sockets, and the files that say who
 * may log in. sockets.h has the real implementation. Only `open` and `tick` call back into the
 * core. */
#pragma once

#include <stddef.h>

struct client;
struct clients;
struct faults;
struct sending;
struct sockaddr_storage;

/* The events that a connection is watched for. */
enum client_event { CLIENT_READABLE = 1, CLIENT_WRITABLE = 2, CLIENT_DISCONNECT = 4 };

struct clients_io {
    /* Called once. Sets clients->max, and reads the files that the configuration names. */
    void (*open)(struct clients *);
    /* Called at least every 100 ms. */
    void (*tick)(struct clients *);
    /* Stops accepting connections. */
    void (*stop)(struct clients *);
    /* Adds the faults that keep clients out. */
    void (*find_faults)(const struct clients *, struct faults *faults);

    /* Applies a change of client->events. */
    void (*watch)(struct client *);
    /* Whether unread bytes have arrived. Also true if that can't be found out. */
    bool (*has_input)(const struct client *);
    /* Finds the address by which the client has reached this node. Returns false if it isn't
     * known. */
    bool (*get_dialled)(const struct client *, struct sockaddr_storage *ret_address);
    /* Returns when each socket has taken what it can. */
    void (*send)(struct clients *, struct sending *list, size_t count);
    /* Tells the client that nothing more comes. */
    void (*hang_up)(struct client *);
    /* Hangs up and closes. client_free follows after this turn. */
    void (*close)(struct client *);
};

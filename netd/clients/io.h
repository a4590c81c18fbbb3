/* What the clients' core needs from outside: their sockets, and the files that say who may log in.
 * sockets.h has the real ones. None of these calls back, except `open` and `tick`. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct client;
struct clients;
struct faults;
struct sending;
struct sockaddr_storage;

/* What a connection is watched for. */
enum client_event { CLIENT_READABLE = 1, CLIENT_WRITABLE = 2, CLIENT_DISCONNECT = 4 };

struct clients_io {
    /* Once: sets clients->max, and reads what the configuration names. */
    void (*open)(struct clients *);
    /* Every 100 ms or more often. */
    void (*tick)(struct clients *);
    /* No further connection is wanted. */
    void (*stop)(struct clients *);
    /* Adds what keeps clients out. */
    void (*find_faults)(const struct clients *, struct faults *faults);

    /* client->events has changed. */
    void (*watch)(struct client *);
    /* Bytes have come that weren't read. True also where that isn't known. */
    bool (*has_input)(const struct client *);
    /* The address by which the client has reached this node. False: it isn't known. */
    bool (*get_dialled)(const struct client *, struct sockaddr_storage *ret_address);
    /* Returns when each socket has taken what it can. */
    void (*send)(struct clients *, struct sending *list, size_t count);
    /* Tells the client that nothing more comes. */
    void (*hang_up)(struct client *);
    /* Hangs up and closes. client_free follows after this turn. */
    void (*close)(struct client *);
};

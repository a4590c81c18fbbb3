/* Decides who may ask. */
#include "webd/gate.h"

#include <arpa/inet.h>
#include <string.h>

/* "localhost" or an IP address, each with or without a port. */
static bool is_safe_host(const char *host)
{
    char name[64], address[16];
    bool v6 = host[0] == '[';
    size_t len = strcspn(host + v6, v6 ? "]" : ":");
    if (len >= sizeof name)
        return false;
    memcpy(name, host + v6, len);
    name[len] = '\0';
    return strcasecmp(name, "localhost") == 0 ||
           inet_pton(v6 ? AF_INET6 : AF_INET, name, address) == 1;
}

bool gate_admits(const struct config *config, bool own_machine, const char *host)
{
    return config_wants_login(config) || gate_is_near(config, own_machine, host);
}

bool gate_takes(const struct config *config, const char *command)
{
    return config->network.users_file[0] == '\0' ||
           (strcasecmp(command, "AUTH") != 0 && strcasecmp(command, "HELLO") != 0 &&
            strcasecmp(command, "RESET") != 0);
}

bool gate_is_near(const struct config *config, bool own_machine, const char *host)
{
    return (own_machine || !config->network.protected) && host != NULL && is_safe_host(host);
}

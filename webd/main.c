/* sierradb-webd: the web console's server, a client of its node like any other
 * (docs/operate/monitoring.md). One thread for each connection. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/address.h"
#include "common/assert.h"
#include "common/priority.h"
#include "common/resources.h"
#include "common/sandbox.h"
#include "proto/child.h"
#include "webd/answer.h"
#include "webd/follow.h"
#include "webd/gate.h"
#include "webd/health.h"
#include "webd/netd.h"
#include "webd/pages.h"
#include "webd/renewal.h"
#include "webd/sampler.h"

/* Those of one machine leave places for others, such as Prometheus. */
#define CONNECTIONS_MAX 256u
#define IP_SHARE        4u
/* Each connection may have others to netd and to the supervisor. */
#define OWN_FILES            32u
#define FILES_PER_CONNECTION 3u
/* So long a connection may be silent: browsers open some that they never use. */
#define FIRST_REQUEST_S 5u
#define IDLE_S          60u
#define BODY_BYTES_MAX  65536u
#define COMMANDS_MAX    500u
/* The versions and ciphers of netd/tls/server.c, in the words of GnuTLS. */
#define TLS_PRIORITIES                                                                             \
    "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:-KX-ALL:+ECDHE-ECDSA:+ECDHE-RSA:"                  \
    "-CIPHER-ALL:+AES-256-GCM:+CHACHA20-POLY1305:+AES-128-GCM"

struct webd {
    const struct config *config;
    struct sessions sessions;
    struct watch watch;
    struct sampler *sampler;
    char cookie[64];                /* its name: browsers send a cookie to all ports of a machine */
    struct certificate certificate; /* unused where the console speaks plain HTTP */
    bool is_secure;                 /* it speaks HTTPS */
};

struct body {
    size_t len;
    char bytes[BODY_BYTES_MAX];
};

static struct MHD_Daemon *begin(struct webd *webd);
static enum MHD_Result on_request(void *ctx, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *data,
                                  size_t *data_len, void **state);
static void on_done(void *ctx, struct MHD_Connection *connection, void **state,
                    enum MHD_RequestTerminationCode why);
static bool passes(const struct webd *webd, struct MHD_Connection *connection,
                   bool (*gate)(const struct config *, bool own_machine, const char *host));
static enum MHD_Result get(struct webd *webd, struct MHD_Connection *connection, const char *url);
static enum MHD_Result get_state(struct webd *webd, struct MHD_Connection *connection,
                                 const struct login *login, bool of_past);
static enum MHD_Result answer_state(struct webd *webd, struct MHD_Connection *connection,
                                    enum sight sight, bool of_past);
static bool ask_sight(struct resp_client *netd, enum sight *ret_sight);
static enum MHD_Result get_follow(struct webd *webd, struct MHD_Connection *connection,
                                  const struct login *login);
static enum MHD_Result get_text(struct webd *webd, struct MHD_Connection *connection,
                                const struct login *login);
static enum MHD_Result post(struct webd *webd, struct MHD_Connection *connection, const char *url,
                            const struct body *body);
static enum MHD_Result post_login(struct webd *webd, struct MHD_Connection *connection,
                                  const json_t *json);
static enum MHD_Result post_run(struct webd *webd, struct MHD_Connection *connection,
                                const struct login *login, const json_t *json);
static const char *token_of(const struct webd *webd, struct MHD_Connection *connection);
static bool find_login(struct webd *webd, struct MHD_Connection *connection,
                       struct login *ret_login);
static enum MHD_Result log_out(struct webd *webd, struct MHD_Connection *connection);
static struct resp_client *open_netd(const struct webd *webd, struct MHD_Connection *connection,
                                     const struct login *login, char error[static 256],
                                     bool *ret_refused);
static struct resp_client *dial(struct webd *webd, struct MHD_Connection *connection,
                                const struct login *login, enum MHD_Result *ret_answered);

int main(int argc, char **argv)
{
    struct child_args args;
    struct config config;
    struct log log;
    child_init(argc, argv, "webd", &args, &config, &log);
    struct webd *webd = calloc(1, sizeof *webd);
    ASSERT(webd != NULL);
    webd->config = &config;
    pthread_mutex_init(&webd->sessions.lock, NULL);
    pthread_mutex_init(&webd->watch.lock, NULL);
    char id[UUID_TEXT_LEN];
    uuid_format(&args.cluster_id, id);
    snprintf(webd->cookie, sizeof webd->cookie, "sierradb-%.8s-%u", id, config.node.index);
    struct certificate_look look = {0};
    webd->is_secure = certificate_is_configured(&config);
    struct opener opener = {.fd = args.opener_fd, .is_direct = true};
    if (webd->is_secure)
        renewal_wait(&config, &opener, &log, &look, &webd->certificate);
    webd->sampler = sampler_new(&config, &log); /* it opens a file */
    sandbox_enter_webd(&config, &log);
    opener.is_direct = false;
    sampler_start(webd->sampler);
    if (begin(webd) == NULL) {
        log_error(&log, "web.not_started", NULL);
        return EXIT_FAILURE;
    }
    if (webd->is_secure) {
        struct certificate renewed;
        renewal_wait(&config, &opener, &log, &look, &renewed);
        /* The library can't replace a certificate that it uses. Its threads still work. */
        _exit(CHILD_EXIT_AGAIN);
    }
    for (;;)
        pause(); /* it ends with the supervisor */
}

static struct MHD_Daemon *begin(struct webd *webd)
{
    unsigned flags = MHD_USE_THREAD_PER_CONNECTION | MHD_USE_INTERNAL_POLLING_THREAD | MHD_USE_POLL;
    const uint64_t files = max_u64(resources_open_files(), OWN_FILES) - OWN_FILES;
    const unsigned connections =
        (unsigned)max_u64(min_u64(files / FILES_PER_CONNECTION, CONNECTIONS_MAX), IP_SHARE);
    return MHD_start_daemon(
        flags | (webd->is_secure ? MHD_USE_TLS : 0), 0, NULL, NULL, on_request, webd,
        MHD_OPTION_LISTEN_SOCKET, (MHD_socket)STDIN_FILENO, MHD_OPTION_CONNECTION_LIMIT,
        connections, MHD_OPTION_PER_IP_CONNECTION_LIMIT, connections / IP_SHARE,
        MHD_OPTION_CONNECTION_TIMEOUT, FIRST_REQUEST_S, MHD_OPTION_NOTIFY_COMPLETED, on_done, NULL,
        /* Without TLS the options end here. */
        webd->is_secure ? MHD_OPTION_HTTPS_MEM_KEY : MHD_OPTION_END, webd->certificate.key_text.ptr,
        MHD_OPTION_HTTPS_MEM_CERT, webd->certificate.chain_text.ptr, MHD_OPTION_HTTPS_PRIORITIES,
        TLS_PRIORITIES, MHD_OPTION_END);
}

static enum MHD_Result on_request(void *ctx, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *data,
                                  size_t *data_len, void **state)
{
    struct webd *webd = ctx;
    struct body *body = *state;
    (void)version;
    bool is_post = strcmp(method, "POST") == 0;
    if (*state == NULL) {
        MHD_set_connection_option(connection, MHD_CONNECTION_OPTION_TIMEOUT, IDLE_S);
        *state = calloc(1, is_post ? sizeof *body : 1);
        return *state != NULL ? MHD_YES : MHD_NO;
    }
    if (*data_len > 0) {
        if (!is_post || *data_len > BODY_BYTES_MAX - body->len)
            return MHD_NO; /* the connection ends */
        memcpy(body->bytes + body->len, data, *data_len);
        body->len += *data_len;
        *data_len = 0;
        return MHD_YES;
    }
    /* Events come before the console. A late health check would take them to another node. */
    if (!health_is_check(url))
        priority_low_thread();
    if (!passes(webd, connection, gate_admits))
        return answer_text(
            connection, MHD_HTTP_FORBIDDEN,
            span_str("This node has no password, so its console serves only browsers on the "
                     "same machine, as "
                     "http://localhost. Set network.password to reach it from elsewhere.\n"));
    if (is_post)
        return post(webd, connection, url, body);
    if (strcmp(method, "GET") == 0 || strcmp(method, "HEAD") == 0)
        return get(webd, connection, url);
    return answer_error(connection, MHD_HTTP_METHOD_NOT_ALLOWED, "expected GET or POST");
}

static void on_done(void *ctx, struct MHD_Connection *connection, void **state,
                    enum MHD_RequestTerminationCode why)
{
    (void)ctx;
    (void)connection;
    (void)why;
    free(*state);
}

static bool passes(const struct webd *webd, struct MHD_Connection *connection,
                   bool (*gate)(const struct config *, bool own_machine, const char *host))
{
    /* What is asked for is copied at once: libmicrohttpd 1.0 gives all its answers in one place. */
    const struct sockaddr *client =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr;
    int fd = MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    struct sockaddr_storage from = {0};
    bool v6 = client->sa_family == AF_INET6;
    memcpy(&from, client, v6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in));
    return gate(webd->config, address_is_own_machine(fd, &from),
                MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Host"));
}

/* --- GET --- */

static enum MHD_Result get(struct webd *webd, struct MHD_Connection *connection, const char *url)
{
    struct login login;
    for (const struct page *page = pages; page->url != NULL; page++) {
        if (strcmp(page->url, url) == 0)
            return answer_page(connection, page->type, page->content, page->len);
    }
    if (strcmp(url, "/metrics") == 0)
        return health_metrics(connection, webd->config);
    if (strcmp(url, "/healthz") == 0)
        return health_live(connection, webd->config);
    if (strcmp(url, "/readyz") == 0)
        return health_ready(connection, webd->config);
    if (strcmp(url, "/writez") == 0)
        return health_writable(connection, webd->config);
    if (strncmp(url, "/api/", 5) != 0)
        return answer_text(connection, MHD_HTTP_NOT_FOUND, span_str("There is no such page.\n"));
    if (!find_login(webd, connection, &login))
        return answer_error(connection, MHD_HTTP_UNAUTHORIZED, "log in first");
    if (strcmp(url, "/api/watch") == 0 || strcmp(url, "/api/figures") == 0)
        return get_state(webd, connection, &login, strcmp(url, "/api/figures") == 0);
    if (strcmp(url, "/api/follow") == 0)
        return get_follow(webd, connection, &login);
    if (strcmp(url, "/api/text") == 0)
        return get_text(webd, connection, &login);
    return answer_error(connection, MHD_HTTP_NOT_FOUND, "no such request");
}

/* How the node is, or was: for users who may ECLUSTER. The others learn which right is missing. */
static enum MHD_Result get_state(struct webd *webd, struct MHD_Connection *connection,
                                 const struct login *login, bool of_past)
{
    if (webd->config->network.users_file[0] == '\0')
        return answer_state(webd, connection, SEES_STATUS, of_past);
    char error[256];
    bool refused;
    enum sight sight = login->sight;
    struct resp_client *netd = open_netd(webd, connection, login, error, &refused);
    if (refused)
        return log_out(webd, connection);
    /* Without a reply it is as it was: who looks may want to know why. */
    if (netd != NULL && !login_is_blind(login) && ask_sight(netd, &sight))
        sessions_set_sight(&webd->sessions, token_of(webd, connection), sight);
    if (netd != NULL)
        netd_close(netd);
    if (sight != SEES_NOTHING)
        return answer_state(webd, connection, sight, of_past);
    return answer_json(
        connection, MHD_HTTP_OK,
        json_pack("{s:b, s:s, s:s}", "login", 1, "user", login->user, "missing", "+ecluster"),
        NULL);
}

/* Returns false if netd doesn't answer. */
static bool ask_sight(struct resp_client *netd, enum sight *ret_sight)
{
    const struct span words[] = {span_str("ECLUSTER"), span_str("CONSOLE")};
    struct span reply;
    if (!client_ask(netd, words, 2, &reply))
        return false;
    const bool sees_status = client_error_of(reply).len == 0;
    if (!sees_status && !client_ask(netd, words, 1, &reply))
        return false;
    const bool sees_cluster = client_error_of(reply).len == 0;
    *ret_sight = sees_status ? SEES_STATUS : sees_cluster ? SEES_CLUSTER : SEES_NOTHING;
    return true;
}

/* Of the past: ?period=hour, day or week. */
static enum MHD_Result answer_state(struct webd *webd, struct MHD_Connection *connection,
                                    enum sight sight, bool of_past)
{
    if (!of_past)
        return health_watch(connection, webd->config, &webd->watch, sight == SEES_STATUS);
    const char *period = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "period");
    json_t *figures = sampler_json(webd->sampler, period != NULL ? period : "");
    return figures != NULL ? answer_json(connection, MHD_HTTP_OK, figures, NULL)
                           : answer_error(connection, MHD_HTTP_BAD_REQUEST,
                                          "expected a period: hour, day or week");
}

/* ?run=["ESUB", "order-17", "FROM", "0"] */
static enum MHD_Result get_follow(struct webd *webd, struct MHD_Connection *connection,
                                  const struct login *login)
{
    const char *run = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "run");
    json_t *command = json_loads(run != NULL ? run : "", 0, NULL);
    enum MHD_Result result;
    const char *name = json_string_value(json_array_get(command, 0));
    if (!netd_is_command(command) ||
        (strcasecmp(name, "ESUB") != 0 && strcasecmp(name, "EPSUB") != 0)) {
        result = answer_error(connection, MHD_HTTP_BAD_REQUEST, "expected ESUB or EPSUB");
    } else {
        struct resp_client *netd = dial(webd, connection, login, &result);
        if (netd != NULL)
            result = follow(connection, netd, command);
    }
    json_decref(command);
    return result;
}

/* ?event=ID&of=payload, metadata or tags: all its bytes. */
static enum MHD_Result get_text(struct webd *webd, struct MHD_Connection *connection,
                                const struct login *login)
{
    const char *id = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "event");
    const char *of = MHD_lookup_connection_value(connection, MHD_GET_ARGUMENT_KIND, "of");
    if (id == NULL || of == NULL ||
        (strcmp(of, "payload") != 0 && strcmp(of, "metadata") != 0 && strcmp(of, "tags") != 0))
        return answer_error(connection, MHD_HTTP_BAD_REQUEST,
                            "expected an event, and of payload, metadata or tags");
    enum MHD_Result result;
    struct resp_client *netd = dial(webd, connection, login, &result);
    if (netd == NULL)
        return result;
    size_t len;
    char error[256];
    char *text = netd_event_text(netd, id, of, &len, error);
    if (text != NULL)
        result = answer_bytes(connection, MHD_HTTP_OK, "application/octet-stream", text, len, NULL);
    else if (error[0] != '\0')
        result = answer_error(connection, MHD_HTTP_SERVICE_UNAVAILABLE, error);
    else
        result = answer_error(connection, MHD_HTTP_NOT_FOUND, "there is no such event");
    netd_close(netd);
    return result;
}

/* --- POST --- */

static enum MHD_Result post(struct webd *webd, struct MHD_Connection *connection, const char *url,
                            const struct body *body)
{
    /* A page of another origin can't send this type without asking first. */
    const char *type = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Content-Type");
    if (type == NULL || strcasecmp(type, "application/json") != 0)
        return answer_error(connection, MHD_HTTP_UNSUPPORTED_MEDIA_TYPE,
                            "expected application/json");
    json_t *json = json_loadb(body->bytes, body->len, 0, NULL);
    struct login login;
    enum MHD_Result result;
    if (json == NULL) {
        result = answer_error(connection, MHD_HTTP_BAD_REQUEST, "expected JSON");
    } else if (strcmp(url, "/api/login") == 0) {
        result = post_login(webd, connection, json);
    } else if (!find_login(webd, connection, &login)) {
        result = answer_error(connection, MHD_HTTP_UNAUTHORIZED, "log in first");
    } else if (strcmp(url, "/api/run") == 0) {
        result = post_run(webd, connection, &login, json);
    } else if (strcmp(url, "/api/logout") == 0) {
        sessions_end(&webd->sessions, token_of(webd, connection));
        result = answer_json(connection, MHD_HTTP_OK, json_object(), NULL);
    } else {
        result = answer_error(connection, MHD_HTTP_NOT_FOUND, "no such request");
    }
    json_decref(json);
    return result;
}

static enum MHD_Result post_login(struct webd *webd, struct MHD_Connection *connection,
                                  const json_t *json)
{
    const char *user = json_string_value(json_object_get(json, "user"));
    const char *password = json_string_value(json_object_get(json, "password"));
    struct login login = {0};
    if (user == NULL || password == NULL || user[0] == '\0' || strlen(user) >= sizeof login.user ||
        strlen(password) >= sizeof login.password)
        return answer_error(connection, MHD_HTTP_BAD_REQUEST, "expected a user and a password");
    snprintf(login.user, sizeof login.user, "%s", user);
    snprintf(login.password, sizeof login.password, "%s", password);
    char error[256];
    bool refused;
    struct resp_client *netd = open_netd(webd, connection, &login, error, &refused);
    if (netd == NULL)
        return answer_error(connection, refused ? MHD_HTTP_FORBIDDEN : MHD_HTTP_SERVICE_UNAVAILABLE,
                            error);
    netd_close(netd);
    char token[SESSION_TOKEN_LEN], cookie[160];
    sessions_add(&webd->sessions, &login, token);
    snprintf(cookie, sizeof cookie, "%s=%s; Path=/; HttpOnly; SameSite=Strict%s", webd->cookie,
             token, webd->is_secure ? "; Secure" : "");
    return answer_json(connection, MHD_HTTP_OK, json_pack("{s:s}", "user", user), cookie);
}

/* A command, or a list of commands; the answer is a reply, or a list of replies. */
static enum MHD_Result post_run(struct webd *webd, struct MHD_Connection *connection,
                                const struct login *login, const json_t *json)
{
    bool single = json_is_string(json_array_get(json, 0));
    size_t count = single ? 1 : json_array_size(json);
    bool valid = count > 0 && count <= COMMANDS_MAX;
    for (size_t i = 0; i < count && valid; i++)
        valid = netd_is_command(single ? json : json_array_get(json, i));
    if (!valid)
        return answer_error(connection, MHD_HTTP_BAD_REQUEST,
                            "expected a command: an array of 1 to 64 strings; or up to 500 of "
                            "them");
    for (size_t i = 0; i < count; i++)
        if (!gate_takes(webd->config, json_string_value(json_array_get(
                                          single ? json : json_array_get(json, i), 0))))
            return answer_error(connection, MHD_HTTP_BAD_REQUEST,
                                "AUTH, HELLO and RESET aren't taken here: log in as another user");
    enum MHD_Result result;
    struct resp_client *netd = dial(webd, connection, login, &result);
    if (netd == NULL)
        return result;
    for (size_t i = 0; i < count; i++)
        netd_send(netd, single ? json : json_array_get(json, i));
    json_t *replies = json_array();
    for (size_t i = 0; i < count; i++) {
        struct span reply;
        size_t bytes_max = single && netd_is_info(json) ? SIZE_MAX : TEXT_BYTES_MAX;
        json_array_append_new(replies, netd_receive(netd, &reply)
                                           ? netd_reply_json(reply, bytes_max)
                                           : json_pack("{s:s}", "error", "no answer within 5 s"));
    }
    netd_close(netd);
    json_t *answer = single ? json_incref(json_array_get(replies, 0)) : json_incref(replies);
    json_decref(replies);
    return answer_json(connection, MHD_HTTP_OK, answer, NULL);
}

/* --- Logins --- */

static const char *token_of(const struct webd *webd, struct MHD_Connection *connection)
{
    return MHD_lookup_connection_value(connection, MHD_COOKIE_KIND, webd->cookie);
}

static bool find_login(struct webd *webd, struct MHD_Connection *connection,
                       struct login *ret_login)
{
    *ret_login = (struct login){0};
    return !config_wants_login(webd->config) ||
           sessions_find(&webd->sessions, token_of(webd, connection), ret_login);
}

/* The user has gone, or has another password now. */
static enum MHD_Result log_out(struct webd *webd, struct MHD_Connection *connection)
{
    sessions_end(&webd->sessions, token_of(webd, connection));
    return answer_error(connection, MHD_HTTP_UNAUTHORIZED, "log in again");
}

/* Logs in at netd, which takes each browser for local. So this refuses another machine the user
 * default while that has no password. It asks after the login, which netd ends if the password goes
 * later. */
static struct resp_client *open_netd(const struct webd *webd, struct MHD_Connection *connection,
                                     const struct login *login, char error[static 256],
                                     bool *ret_refused)
{
    struct resp_client *netd = netd_open(webd->config, login, NETD_S_MAX, error, ret_refused);
    if (netd == NULL || strcmp(login->user, "default") != 0 ||
        webd->config->network.users_file[0] == '\0' || passes(webd, connection, gate_is_near))
        return netd;
    bool is_open = false;
    const bool is_known = netd_ask_open(webd->config, &is_open);
    if (is_known && !is_open)
        return netd;
    netd_close(netd);
    *ret_refused = is_known;
    snprintf(error, 256, "%s",
             is_known ? "the user default has no password: it may only come from the node's own "
                        "machine, as http://localhost"
                      : "netd doesn't answer");
    return NULL;
}

/* NULL: the browser has got an answer. */
static struct resp_client *dial(struct webd *webd, struct MHD_Connection *connection,
                                const struct login *login, enum MHD_Result *ret_answered)
{
    char error[256];
    bool refused;
    struct resp_client *netd = open_netd(webd, connection, login, error, &refused);
    if (netd == NULL)
        *ret_answered = refused ? log_out(webd, connection)
                                : answer_error(connection, MHD_HTTP_SERVICE_UNAVAILABLE, error);
    return netd;
}

/* Asks the supervisor over its control socket. */
#include "webd/health.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/assert.h"
#include "supervisor/operator/answer_json.h"
#include "supervisor/operator/control_client.h"
#include "supervisor/operator/lossy_json.h"
#include "webd/answer.h"
#include "webd/netd.h"

#define HEALTH_S_MAX 1
#define STATUS_REFUSED                                                                             \
    "This user has no permission to see the node's status, which names streams. It requires "      \
    "%R~$all."

static json_t *ask(struct control_client *client, enum msg_tag tag);
static json_t *ask_once(const struct config *config, enum msg_tag tag);
static json_t *error_json(struct span text);
static const char *why_not_writable(const json_t *status);

static uint64_t now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

enum MHD_Result health_watch(struct MHD_Connection *connection, const struct config *config,
                             struct watch *watch, bool with_status)
{
    pthread_mutex_lock(&watch->lock);
    if (watch->answer == NULL || now_ms() - watch->asked_ms >= WATCH_MS) {
        json_decref(watch->answer);
        watch->answer = json_pack("{s:b, s:o, s:o}", "login", config_wants_login(config), "status",
                                  ask_once(config, TAG_status_req), "cluster",
                                  ask_once(config, TAG_cluster_req));
        watch->asked_ms = now_ms();
    }
    json_t *shown = json_copy(watch->answer);
    if (!with_status)
        json_object_set_new(shown, "status", error_json(span_str(STATUS_REFUSED)));
    char *text = json_dumps(shown, JSON_COMPACT);
    json_decref(shown);
    pthread_mutex_unlock(&watch->lock);
    ASSERT(text != NULL);
    return answer_bytes(connection, MHD_HTTP_OK, "application/json", text, strlen(text), NULL);
}

static json_t *ask_once(const struct config *config, enum msg_tag tag)
{
    struct control_client *client;
    if (control_client_open(config, &client) != ERR_OK)
        return error_json(span_str("the supervisor doesn't answer"));
    json_t *json = ask(client, tag);
    control_client_close(client);
    return json;
}

static json_t *ask(struct control_client *client, enum msg_tag tag)
{
    struct msg answer;
    struct span refusal;
    if (!control_client_try(client, &(struct msg){.tag = tag}, &answer, &refusal))
        return error_json(refusal);
    return answer.tag == TAG_status_reply ? status_json(&answer.u.status_reply)
                                          : cluster_json(&answer.u.cluster_reply);
}

static json_t *error_json(struct span text)
{
    return json_pack("{s:o}", "error", lossy_json(text));
}

enum MHD_Result health_metrics(struct MHD_Connection *connection, const struct config *config)
{
    struct control_client *client;
    struct msg answer;
    struct span text = span_str("the supervisor doesn't answer");
    if (control_client_open(config, &client) != ERR_OK)
        return answer_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE, text);
    bool answered =
        control_client_try(client, &(struct msg){.tag = TAG_metrics_req}, &answer, &text);
    enum MHD_Result result = answered
                                 ? answer_text(connection, MHD_HTTP_OK, answer.u.metrics_reply.text)
                                 : answer_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE, text);
    control_client_close(client);
    return result;
}

bool health_is_check(const char *url)
{
    return strcmp(url, "/healthz") == 0 || strcmp(url, "/readyz") == 0 ||
           strcmp(url, "/writez") == 0;
}

enum MHD_Result health_live(struct MHD_Connection *connection, const struct config *config)
{
    char error[256];
    bool refused;
    json_t *status = ask_once(config, TAG_status_req);
    bool alive = json_object_get(status, "error") == NULL;
    json_decref(status);
    if (!alive)
        return answer_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE,
                           span_str("the supervisor doesn't answer\n"));
    struct resp_client *netd = netd_open(config, &(struct login){0}, HEALTH_S_MAX, error, &refused);
    if (netd != NULL)
        netd_close(netd);
    return netd != NULL ? answer_text(connection, MHD_HTTP_OK, span_str("ok\n"))
                        : answer_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE,
                                      span_str("netd doesn't answer\n"));
}

enum MHD_Result health_ready(struct MHD_Connection *connection, const struct config *config)
{
    json_t *status = ask_once(config, TAG_status_req);
    const json_t *waits_for = json_object_get(status, "waits_for");
    struct buf text = {0};
    for (size_t i = 0; i < json_array_size(waits_for); i++)
        buf_printf(&text, "%s\n", json_string_value(json_array_get(waits_for, i)));
    bool ready = json_is_true(json_object_get(status, "ready"));
    if (text.len == 0)
        buf_printf(&text, ready ? "ready\n" : "the supervisor doesn't answer\n");
    enum MHD_Result result = answer_text(
        connection, ready ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, buf_span(&text));
    buf_release(&text);
    json_decref(status);
    return result;
}

enum MHD_Result health_writable(struct MHD_Connection *connection, const struct config *config)
{
    json_t *status = ask_once(config, TAG_status_req);
    const char *why = why_not_writable(status);
    json_decref(status);
    return why == NULL ? answer_text(connection, MHD_HTTP_OK, span_str("ok\n"))
                       : answer_text(connection, MHD_HTTP_SERVICE_UNAVAILABLE, span_str(why));
}

/* NULL: it is. netd decides, and says so in its statistics. */
static const char *why_not_writable(const json_t *status)
{
    if (json_object_get(status, "error") != NULL)
        return "the supervisor doesn't answer\n";
    if (strcmp(json_string_value(json_object_get(status, "state")), "stopping") == 0)
        return "the node is stopping\n";
    const json_t *processes = json_object_get(status, "processes");
    for (size_t i = 0; i < json_array_size(processes); i++) {
        const json_t *process = json_array_get(processes, i);
        const json_t *stats = json_object_get(process, "stats");
        const json_t *cut_off = json_object_get(stats, "cut_off");
        if (cut_off == NULL || !json_is_true(json_object_get(process, "ready")))
            continue;
        if (json_integer_value(json_object_get(stats, "stalled")) != 0)
            return "the node is stalled, and no other one takes its appends: check its disk\n";
        return json_integer_value(cut_off) == 0
                   ? NULL
                   : "the node is cut off: it hears no majority and knows no leader\n";
    }
    return "netd doesn't answer\n";
}

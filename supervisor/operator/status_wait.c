/* `sierradb cluster status --wait` is over when the cluster is *settled*: it reports no problem,
 * and no replica is moving. */
#include "supervisor/operator/status_wait.h"

#include <stdio.h>
#include <stdlib.h>

#define TIMEOUT_DEFAULT    "5m"
#define TIMEOUT_DIGITS_MAX 9U
/* A preferred leader that takes longer is on probation (bucketd/core/raft/election.c). */
#define LINGER_MS_MAX 10000U

static bool parse_duration(const char *text, uint64_t *ret_ms);
static bool is_moving(const json_t *replica);

bool status_wait_parse_timeout(const struct options *options, uint64_t *ret_timeout_ms)
{
    const char *text = options_get(options, "timeout");
    if (text != NULL && options_get(options, "wait") == NULL) {
        fprintf(stderr, "sierradb: --timeout needs --wait\n");
        return false;
    }
    if (text == NULL)
        text = TIMEOUT_DEFAULT;
    if (parse_duration(text, ret_timeout_ms))
        return true;
    fprintf(stderr,
            "sierradb: --timeout: expected a whole number with a unit (500ms, 90s, 5m, 2h, 1d), or "
            "0 to check once, got '%s'\n",
            text);
    return false;
}

/* A move is no problem of the cluster. But a new replica has no vote yet, so it isn't safe to stop
 * a node, which is what scripts do next. */
const char *status_wait_reason(const json_t *cluster)
{
    const json_t *problems = json_object_get(cluster, "problems");
    const json_t *buckets = json_object_get(cluster, "buckets");
    if (json_array_size(problems) > 0)
        return json_string_value(json_array_get(problems, 0));
    for (size_t i = 0; i < json_array_size(buckets); i++) {
        const json_t *replicas = json_object_get(json_array_get(buckets, i), "replicas");
        for (size_t k = 0; k < json_array_size(replicas); k++) {
            if (is_moving(json_array_get(replicas, k)))
                return "replicas are moving";
        }
    }
    return NULL;
}

bool status_wait_lingers(const json_t *cluster, uint64_t calm_ms)
{
    return json_is_true(json_object_get(cluster, "settling")) && calm_ms < LINGER_MS_MAX;
}

/* Only 0 needs no unit: other tools read a bare number as seconds, or as milliseconds. */
static bool parse_duration(const char *text, uint64_t *ret_ms)
{
    static const struct {
        const char *name;
        uint64_t ms;
    } units[] = {{"ms", 1}, {"s", 1000}, {"m", 60000}, {"h", 3600000}, {"d", 86400000}};
    if (strcmp(text, "0") == 0)
        text = "0s";
    const size_t digits = strspn(text, "0123456789");
    if (digits == 0 || digits > TIMEOUT_DIGITS_MAX)
        return false;
    for (size_t i = 0; i < sizeof units / sizeof *units; i++) {
        if (strcmp(text + digits, units[i].name) == 0) {
            *ret_ms = strtoull(text, NULL, 10) * units[i].ms;
            return true;
        }
    }
    return false;
}

static bool is_moving(const json_t *replica)
{
    const char *change = json_string_value(json_object_get(replica, "change"));
    return change != NULL && (strcmp(change, "comes") == 0 || strcmp(change, "goes") == 0);
}

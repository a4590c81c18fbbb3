/* Samples the node's metrics for the console's charts, every SAMPLE_MS and when a browser asks.
 *
 * Each counter in the supervisor's Prometheus text is compared with its last value. When a process
 * has restarted, its counters are taken to begin at 0 again. Restarts and elections become marks.
 * One lock guards the whole sampler. */
#include "webd/sampler.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/priority.h"
#include "common/clock.h"
#include "supervisor/operator/control_client.h"
#include "webd/past.h"

#define SAMPLE_MS 10000u
/* Requests within this time share one sample. */
#define FRESH_MS 500u
/* A node that is younger than this at the first sample has only just started. */
#define YOUNG_MS 5000u
#define PREFIX   "sierradb_"
#define RESTARTS "process_restarts_total{process=\""
#define APPENDED "appended_events_total{bucket=\""

struct sampler {
    pthread_mutex_t lock;
    const struct config *config;
    struct past past;
    /* The last value of each metric, by name and labels. A silent process's values stay. */
    json_t *values;
    uint64_t sampled_ms; /* 0: never */
    bool is_from_start;  /* counters that are told for the first time were 0 at the last sample */
};

/* Processes that were restarted, or buckets that had an election. */
struct happened {
    unsigned count;
    char last[24];
};

struct sample {
    struct past_figures figures;
    struct happened restarts, elections;
    unsigned append_bound, read_bound; /* lines of the histograms so far */
    bool has_peers;
    uint64_t started_ms; /* when the node was started */
};

static void *run(void *ctx);
static void take_sample(struct sampler *sampler);
static void take_line(struct sampler *sampler, char *line, struct sample *sample);
static void take_growth(const char *name, uint64_t value, uint64_t before, struct sample *sample);
static void reset_counters(struct sampler *sampler, const char *process);
static void note(struct happened *happened, const char *name);
static void keep(struct sampler *sampler, struct sample *sample, uint64_t now_ms);
static void take_differences(uint64_t counts[static HISTOGRAM_BOUNDS + 1]);

static bool is(const char *name, const char *begin)
{
    return strncmp(name, begin, strlen(begin)) == 0;
}

struct sampler *sampler_new(const struct config *config, const struct log *log)
{
    struct sampler *sampler = calloc(1, sizeof *sampler);
    ASSERT(sampler != NULL);
    pthread_mutex_init(&sampler->lock, NULL);
    sampler->config = config;
    sampler->values = json_object();
    past_open(&sampler->past, config->dir, log);
    return sampler;
}

void sampler_start(struct sampler *sampler)
{
    pthread_t thread;
    int error = pthread_create(&thread, NULL, run, sampler);
    ASSERT(error == 0);
}

/* The thread, which samples at the borders of the shortest slots. */
static void *run(void *ctx)
{
    struct sampler *sampler = ctx;
    priority_low_thread();
    for (;;) {
        pthread_mutex_lock(&sampler->lock);
        take_sample(sampler);
        pthread_mutex_unlock(&sampler->lock);
        usleep((useconds_t)(SAMPLE_MS - clock_wall_ms() % SAMPLE_MS) * 1000);
    }
    return NULL;
}

json_t *sampler_json(struct sampler *sampler, const char *period)
{
    pthread_mutex_lock(&sampler->lock);
    if (clock_wall_ms() - sampler->sampled_ms >= FRESH_MS)
        take_sample(sampler);
    json_t *json = past_json(&sampler->past, period, clock_wall_ms());
    pthread_mutex_unlock(&sampler->lock);
    return json;
}

static void take_sample(struct sampler *sampler)
{
    struct control_client *client = NULL;
    struct msg answer;
    struct span refusal;
    if (control_client_open(sampler->config, &client) != ERR_OK)
        return;
    if (control_client_try(client, &(struct msg){.tag = TAG_metrics_req}, &answer, &refusal)) {
        const struct span all = answer.u.metrics_reply.text;
        char *text = strndup((const char *)all.ptr, all.len);
        char *rest = NULL;
        struct sample sample = {0};
        ASSERT(text != NULL);
        for (char *line = strtok_r(text, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest))
            take_line(sampler, line, &sample);
        free(text);
        keep(sampler, &sample, clock_wall_ms());
    }
    control_client_close(client);
}

/* Takes one line, such as sierradb_name{label="x"} 17. The counts of restarts come before the
 * processes' own metrics, so those are reset in time. */
static void take_line(struct sampler *sampler, char *line, struct sample *sample)
{
    char *space = strrchr(line, ' ');
    if (!is(line, PREFIX) || space == NULL)
        return;
    *space = '\0';
    const char *name = line + strlen(PREFIX);
    const uint64_t value = strtoull(space + 1, NULL, 10);
    const json_t *known = json_object_get(sampler->values, name);
    const uint64_t before = (uint64_t)json_integer_value(known);
    if (is(name, "disk_free_bytes"))
        sample->figures.disk_free_bytes = value;
    else if (is(name, "start_time_seconds"))
        sample->started_ms = value * 1000;
    else if (known != NULL || (sampler->is_from_start && !is(name, "replica_term{")))
        take_growth(name, value, before, sample);
    else if (is(name, RESTARTS "webd") && value > 0)
        note(&sample->restarts, name);
    json_object_set_new(sampler->values, name, json_integer((json_int_t)value));
    if (is(name, RESTARTS) && known != NULL && value > before)
        reset_counters(sampler, name + strlen(RESTARTS));
}

/* Zeroes a restarted process's counters. `process` is the label's value and the rest of the
 * name. */
static void reset_counters(struct sampler *sampler, const char *process)
{
    char appended[64] = "-";
    const char *key = NULL;
    json_t *value = NULL;
    if (is(process, "bucketd-"))
        snprintf(appended, sizeof appended, APPENDED "%s", process + strlen("bucketd-"));
    json_object_foreach(sampler->values, key, value)
    {
        bool of_netd =
            is(key, "events_read") || is(key, "append_seconds") || is(key, "read_seconds");
        if (is(key, appended) || (of_netd && is(process, "netd")))
            json_integer_set(value, 0);
    }
}

static void take_growth(const char *name, uint64_t value, uint64_t before, struct sample *sample)
{
    struct past_figures *figures = &sample->figures;
    const uint64_t growth = value - min_u64(value, before);
    if (is(name, APPENDED))
        figures->appended += growth;
    else if (is(name, "events_read_total"))
        figures->read += growth;
    else if (is(name, "append_seconds_bucket{") && sample->append_bound <= HISTOGRAM_BOUNDS)
        figures->append_times[sample->append_bound++] = growth;
    else if (is(name, "read_seconds_bucket{") && sample->read_bound <= HISTOGRAM_BOUNDS)
        figures->read_times[sample->read_bound++] = growth;
    else if (is(name, RESTARTS) && growth > 0)
        note(&sample->restarts, name);
    else if (is(name, "replica_term{") && growth > 0)
        note(&sample->elections, name);
    else if (is(name, "peer_up{"))
        sample->has_peers = true;
}

/* Counts an occurrence, and keeps the value of the metric's label. */
static void note(struct happened *happened, const char *name)
{
    const char *label = strchr(name, '"');
    label = label != NULL ? label + 1 : name;
    happened->count++;
    snprintf(happened->last, sizeof happened->last, "%.*s", (int)strcspn(label, "\""), label);
}

/* Adds a finished sample to the history, with its marks. */
static void keep(struct sampler *sampler, struct sample *sample, uint64_t now_ms)
{
    struct past *past = &sampler->past;
    struct past_figures *figures = &sample->figures;
    char text[PAST_TEXT_LEN];
    const char *key = NULL;
    const json_t *value = NULL;
    json_object_foreach(sampler->values, key, value)
    {
        if (is(key, "stored_bytes{"))
            figures->stored_bytes += (uint64_t)json_integer_value(value);
    }
    take_differences(figures->append_times);
    take_differences(figures->read_times);
    /* A clock that was set may have jumped. */
    figures->measured_ms = min_u64(now_ms - sampler->sampled_ms, 2ULL * SAMPLE_MS);
    if (sampler->sampled_ms != 0) {
        past_add(past, now_ms - figures->measured_ms / 2, figures);
    } else {
        past_mark(past, sample->started_ms, "The node was started");
        sampler->is_from_start = now_ms - sample->started_ms < YOUNG_MS;
    }
    sampler->sampled_ms = now_ms;
    if (sample->restarts.count == 1)
        snprintf(text, sizeof text, "%s was restarted", sample->restarts.last);
    else
        snprintf(text, sizeof text, "%u processes were restarted", sample->restarts.count);
    if (sample->restarts.count > 0)
        past_mark(past, now_ms, text);
    if (sample->elections.count == 1)
        snprintf(text, sizeof text, "Bucket %.8s elected a leader", sample->elections.last);
    else
        snprintf(text, sizeof text, "%u buckets elected leaders", sample->elections.count);
    /* A single replica begins a term at each start. */
    if (sample->elections.count > 0 && sample->has_peers)
        past_mark(past, now_ms, text);
}

/* Turns Prometheus's cumulative counts of a histogram into counts for each range. */
static void take_differences(uint64_t counts[static HISTOGRAM_BOUNDS + 1])
{
    for (unsigned i = HISTOGRAM_BOUNDS; i > 0; i--)
        counts[i] -= min_u64(counts[i], counts[i - 1]);
}

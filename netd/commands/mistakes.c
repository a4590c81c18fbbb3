/* Finds a WATCH or an EUNLESS on another partition key than the append's, an append to a watched
 * stream outside MULTI, and a stream of EMAPPEND whose name looks like an option.
 *
 * A client makes its mistakes in every transaction, and at its beginning as much as anywhere. So
 * only the first few events, watches and conditions are compared, which bounds the cost. */
#include "netd/commands/mistakes.h"

#include <ctype.h>

#include "common/assert.h"
#include "netd/resp/entry.h"
#include "proto/filter.h"

#define COMPARED_MAX 16U

static void check_event(const struct exec *exec, const struct uuid *key,
                        const struct rec_new_event *event);
static bool watches_namesake(const struct watches *watches, const struct uuid *key,
                             struct span stream);
static bool matches_but_for_key(const struct exec *exec, const struct exec_condition *condition,
                                const struct rec_new_event *event);
static bool reads_as(struct span name, const char *word);
static void tell(const struct request *request, enum doubt doubt, struct span stream);

void mistakes_in_transaction(const struct exec *exec)
{
    uint32_t left = exec_member_count(exec) > exec->append_count ? COMPARED_MAX : 0;
    for (uint32_t i = 0; i < exec->append_count && left > 0; i++) {
        struct span events = exec_append_events(exec, i);
        struct rec_new_event event;
        for (; left > 0 && events.len > 0 && rec_next_new_event(&events, &event) == ERR_OK; left--)
            check_event(exec, &exec->appends[i].partition_key, &event);
    }
}

void mistakes_in_lone_append(const struct request *request)
{
    const struct transaction *transaction = &request->replies->client->transaction;
    struct span events = buf_span(&request->bytes);
    struct rec_new_event event;
    if (transaction->watches_for == WATCHES_FOR_NEXT &&
        rec_next_new_event(&events, &event) == ERR_OK && event.expect == EXPECT_ANY &&
        watches_have(&transaction->watches, &request->append.partition_key, event.stream))
        tell(request, DOUBT_NO_MULTI, event.stream);
}

void mistakes_in_next_stream(const struct request *request, struct span stream)
{
    static const char *const options[] = {"EXPECTEDVERSION", "EXPECTED",       "VERSION", "EVENTID",
                                          "PARTITIONKEY",    "IDEMPOTENCYKEY", "IDMP"};
    if (reads_as(stream, "TAGS") || reads_as(stream, "TAG"))
        tell(request, DOUBT_TAGS_IN_EMAPPEND, stream);
    for (size_t i = 0; i < sizeof options / sizeof *options; i++)
        if (reads_as(stream, options[i]))
            tell(request, DOUBT_OPTION_IN_EMAPPEND, stream);
}

static void check_event(const struct exec *exec, const struct uuid *key,
                        const struct rec_new_event *event)
{
    const struct request *request = exec->request;
    if (watches_namesake(&exec->transaction.watches, key, event->stream))
        tell(request, DOUBT_WATCH_KEY, event->stream);
    if (exec_condition_count(exec) > 0 && span_equal(event->name, span_str(ENTRY_NAME)) &&
        memmem(event->payload.ptr, event->payload.len, "$4\r\ntags\r\n", 10) != NULL)
        tell(request, DOUBT_PLAIN_ENTRY, event->stream);
    for (uint32_t i = 0; i < exec_condition_count(exec) && i < COMPARED_MAX; i++) {
        const struct exec_condition *condition = exec_condition_at(exec, i);
        if (!uuid_equal(&condition->partition_key, key) &&
            !doubt_is_told(&request->services->told_of_doubts, DOUBT_CONDITION_KEY) &&
            matches_but_for_key(exec, condition, event))
            tell(request, DOUBT_CONDITION_KEY, event->stream);
    }
}

/* Whether a stream of this name is watched, but only under another partition key. */
static bool watches_namesake(const struct watches *watches, const struct uuid *key,
                             struct span stream)
{
    for (uint32_t i = 0; i < watches_count(watches) && i < COMPARED_MAX; i++) {
        const struct watched *watched = watches_at(watches, i);
        if (!uuid_equal(&watched->key, key) && span_equal(watched->name, stream))
            return !watches_have(watches, key, stream);
    }
    return false;
}

static bool matches_but_for_key(const struct exec *exec, const struct exec_condition *condition,
                                const struct rec_new_event *event)
{
    struct span packed = span_of(exec->condition_records.ptr + condition->record_at,
                                 condition->record_end - condition->record_at);
    struct rec_condition record;
    struct filter *filter;
    enum err err = rec_next_condition(&packed, &record);
    ASSERT(err == ERR_OK);
    err = filter_new(record.filter, &filter);
    ASSERT(err == ERR_OK); /* the parser knows the same limits */
    const bool matches = filter_passes(
        filter, &(struct filter_event){filter->key, event->stream, event->name, event->tags});
    filter_free(filter);
    return matches;
}

/* Whether the name is this upper-case word, ignoring case, '_' and '-'. */
static bool reads_as(struct span name, const char *word)
{
    for (size_t i = 0; i < name.len; i++) {
        if (name.ptr[i] == '_' || name.ptr[i] == '-')
            continue;
        if (*word == '\0' || toupper(name.ptr[i]) != *word)
            return false;
        word++;
    }
    return *word == '\0';
}

static void tell(const struct request *request, enum doubt doubt, struct span stream)
{
    struct services *services = request->services;
    doubts_tell(&(struct doubts){.found = doubt, .stream = stream}, request->command->name,
                services->clients->log, &services->told_of_doubts);
}

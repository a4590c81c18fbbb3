/* Writes the replies and errors of EAPPEND, EMAPPEND and XADD from their bucket's reply. */
#include "netd/commands/append.h"
#include "netd/commands/chain.h"
#include "netd/commands/policy.h"
#include "netd/resp/entry.h"
#include "netd/resp/events.h"

static bool is_of_other_key(struct span text);
static void print_wrong_version(struct buf *error, const struct rec_new_event *event,
                                uint64_t length);

bool append_write_event(struct request *request, const struct msg_append_reply *reply)
{
    struct span sent = buf_span(&request->bytes), list = reply->events;
    struct rec_new_event event;
    struct rec_appended_event appended;
    if (rec_next_new_event(&sent, &event) != ERR_OK ||
        rec_next_appended_event(&list, &appended) != ERR_OK)
        return false;
    reply_append(request_out(request), request->proto,
                 &(struct append_result){
                     .event_id = event.event_id,
                     .partition_key = request->append.partition_key,
                     .partition = request->append.partition,
                     .sequence = reply->first_sequence,
                     .version = appended.version,
                     .timestamp_ms = appended.timestamp_ms,
                     .position = appended.position,
                 });
    return true;
}

bool append_write_events(struct request *request, const struct msg_append_reply *reply)
{
    struct buf *out = request_out(request);
    struct span sent = buf_span(&request->bytes), list = reply->events;
    struct rec_new_event event;
    struct rec_appended_event appended;
    reply_multi_append_head(out, request->proto, &request->append.partition_key,
                            request->append.partition, reply->first_sequence,
                            request->append.event_count);
    for (uint64_t i = 0; i < request->append.event_count; i++) {
        if (rec_next_new_event(&sent, &event) != ERR_OK ||
            rec_next_appended_event(&list, &appended) != ERR_OK)
            return false;
        reply_multi_append_event(out, request->proto, &event.event_id, event.stream, &appended);
    }
    return true;
}

bool append_write_entry(struct request *request, const struct msg_append_reply *reply)
{
    struct span list = reply->events;
    struct rec_appended_event appended;
    if (rec_next_appended_event(&list, &appended) != ERR_OK)
        return false;
    reply_entry_id(request_out(request), appended.version);
    return true;
}

void append_error(struct request *request, const struct command *command, const struct msg *reply)
{
    const struct msg_fail_reply *fail = &reply->u.fail_reply;
    struct buf *error = &request->services->error;
    struct span sent = buf_span(&request->bytes);
    struct rec_new_event event = {0};
    enum err err = reply->tag == TAG_fail_reply ? (enum err)fail->error : ERR_READ;
    bool in_redis_words = (command->flags & COMMAND_EVENTS) == 0;
    if (reply->tag == TAG_fail_reply &&
        (policy_write_refusal(request, fail) || chain_write_refusal(request, fail)))
        return;
    buf_clear(error, 4096);
    for (uint64_t i = 0; i <= fail->event && err == ERR_WRONGVER; i++)
        if (rec_next_new_event(&sent, &event) != ERR_OK)
            err = ERR_READ;
    if (err == ERR_WRONGVER && in_redis_words && request->exec == NULL &&
        request->append.must_exist && (fail->length == 0 || event.expect == EXPECT_EXISTS)) {
        resp_null(request_out(request), request->proto); /* XADD NOMKSTREAM */
        return;
    }
    if (err == ERR_WRONGVER && in_redis_words) {
        print_wrong_version(error, &event, fail->length);
        if (request->append.several_keys) {
            buf_printf(error, ", in stream ");
            text_quote(error, event.stream);
        }
    } else if (err == ERR_TIMEOUT && in_redis_words) {
        buf_printf(error,
                   "outcome unknown, all or nothing is stored: with IDMP keys it is safe to retry");
    } else if (err == ERR_TIMEOUT && rec_next_new_event(&sent, &event) == ERR_OK) {
        char id[UUID_TEXT_LEN];
        uuid_format(&event.event_id, id);
        buf_printf(error, "outcome unknown, retry with EVENT_ID %.*s", UUID_TEXT_LEN, id);
    } else if (err == ERR_INVALID && request->append.given_key && is_of_other_key(fail->text)) {
        buf_append_span(error, fail->text);
        buf_printf(error, ". {UUID}name means the stream `name` with that partition key; for a "
                          "stream per UUID, put text before the braces, as in name{UUID}");
    } else {
        request_error_reply(request, reply);
        return;
    }
    request_error(request, err_code(err), buf_span(error));
}

/* Buckets have no error number of its own for this refusal. */
static bool is_of_other_key(struct span text)
{
    const struct span begin = span_str("partition key must be the same");
    return text.len >= begin.len && memcmp(text.ptr, begin.ptr, begin.len) == 0;
}

static void print_wrong_version(struct buf *error, const struct rec_new_event *event,
                                uint64_t length)
{
    if (event->expect == EXPECT_EXISTS || (event->must_exist != 0 && length == 0)) {
        buf_printf(error, "the stream doesn't exist (NOMKSTREAM)");
        return;
    }
    uint64_t wanted = event->expect == EXPECT_EMPTY ? 0 : event->expect_version + 1;
    buf_printf(error, "The ID specified in XADD %s: the next one is %lu-1",
               wanted < length ? "is equal or smaller than the target stream top item"
                               : "leaves a gap",
               length);
}

/* The warnings for doubtful arguments. */
#include "netd/commands/doubts.h"

#include "common/json_quote.h"

static const struct {
    const char *reason, *help;
} texts[] = {
    [DOUBT_SECONDS] = {"a version or sequence looks like a time in seconds",
                       "events are numbered from 0; to read from a time, use $all with the ID "
                       "<milliseconds>-0"},
    [DOUBT_MILLISECONDS] = {"a position looks like a time in milliseconds",
                            "it counts as that of an event from before positions were on; for a "
                            "time, write <milliseconds>-0"},
    [DOUBT_NO_EVENT] = {"an ID names no event, and is ignored",
                        "write IDs as reads return them: version 3 has the ID 3-1"},
    [DOUBT_RESERVED] = {"a stream whose name begins with $ gets no events",
                        "subscribe to $all, $ce-CATEGORY, $et-EVENT or $tag-TAG; for deletions, "
                        "to $all with MATCH $deletions"},
    [DOUBT_PATTERN] = {"a key ends with *, but keys aren't patterns",
                       "read $all with MATCH and the pattern"},
    [DOUBT_EXISTENCE] = {"$ce-, $et- and $tag- keys count as missing, even if they have events",
                         "ask with XRANGE key - + COUNT 1"},
    [DOUBT_UNUSED_START] = {"an entry of FROM MAP names no stream or partition of the subscription",
                            "one without an entry starts at DEFAULT, or with new events"},
    [DOUBT_TAGS_IN_ESUB] = {"among the streams of ESUB, TAGS is the name of a stream",
                            "subscribe to $tag-TAG, with MATCH for the streams"},
    [DOUBT_CAUGHTUP_IN_ESUB] = {"among the streams of ESUB, CAUGHTUP is the name of a stream",
                                "write it after FROM and its value"},
    [DOUBT_CONDITION_KEY] = {"an event matches the EUNLESS of its transaction, but has another "
                             "partition key, so that condition can't see such events",
                             "append them to streams of the condition's key, as in name{key}"},
    [DOUBT_PLAIN_ENTRY] = {"an XADD without event_name has no tags, so the EUNLESS of its "
                           "transaction can't see such events",
                           "add event_name"},
    [DOUBT_WATCH_KEY] = {"WATCH has named a stream with another partition key than its append, "
                         "so it watches another stream",
                         "write {key}name in both"},
    [DOUBT_NO_MULTI] = {"the connection watches this stream, but appends outside MULTI",
                        "WATCH guards only the appends between MULTI and EXEC"},
    [DOUBT_TAGS_IN_EMAPPEND] = {"EMAPPEND takes no tags, so TAGS is the stream of a further event",
                                "use EAPPEND with TAGS between MULTI and EXEC"},
    [DOUBT_OPTION_IN_EMAPPEND] = {"a word that looks like an option is none of EMAPPEND's, so it "
                                  "is the stream of a further event",
                                  "HELP EMAPPEND lists the options"},
};

void doubts_tell(const struct doubts *doubts, const char *command, const struct log *log,
                 uint32_t *told)
{
    struct buf about = {0};
    if (doubt_is_told(*told, doubts->found))
        return;
    *told |= 1U << doubts->found;
    buf_printf(&about, "command=%s", command);
    if (doubts->stream.len > 0) {
        buf_printf(&about, " stream=");
        json_text_quote_any(doubts->stream, &about);
    }
    log_warn(log, "command.doubtful_argument", "%.*s reason=\"%s\" help=\"%s\"", (int)about.len,
             (const char *)about.ptr, texts[doubts->found].reason, texts[doubts->found].help);
    buf_release(&about);
}

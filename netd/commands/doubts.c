/* Logs each kind of doubt once in a process's life, so a client can't flood the log. A key or
 * filter that matches nothing is logged once for each distinct argument, until a small table of
 * their first bytes is full. */
#include "netd/commands/doubts.h"

#include "common/json_quote.h"
#include "netd/services.h"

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
    [DOUBT_MISMATCH] = {"a key or a filter probably matches no event", NULL},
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

static bool is_news(const struct doubts *doubts, struct doubts_told *told);

bool doubt_is_told(const struct doubts_told *told, enum doubt doubt)
{
    return (told->kinds >> doubt & 1U) != 0;
}

void doubts_note_mismatch(struct doubts *doubts, struct span argument, const char *advice)
{
    if (doubts == NULL || advice == NULL)
        return;
    doubts->found = DOUBT_MISMATCH;
    doubts->advice = advice;
    doubts->argument_len = (uint8_t)min_u64(argument.len, sizeof doubts->argument);
    memcpy(doubts->argument, argument.ptr, doubts->argument_len);
}

void doubts_tell(const struct doubts *doubts, const char *command, const struct log *log,
                 struct doubts_told *told)
{
    struct buf about = {0};
    const char *help = texts[doubts->found].help;
    if (!is_news(doubts, told))
        return;
    buf_printf(&about, "command=%s", command);
    if (doubts->found == DOUBT_MISMATCH) {
        help = doubts->advice;
        buf_printf(&about, " argument=");
        json_text_quote_any(span_of(doubts->argument, doubts->argument_len), &about);
    } else if (doubts->stream.len > 0) {
        buf_printf(&about, " stream=");
        json_text_quote_any(doubts->stream, &about);
    }
    log_warn(log, "command.doubtful_argument", "%.*s reason=\"%s\" help=\"%s\"", (int)about.len,
             (const char *)about.ptr, texts[doubts->found].reason, help);
    buf_release(&about);
}

/* Returns whether the doubt must be logged, and records that it has been. */
static bool is_news(const struct doubts *doubts, struct doubts_told *told)
{
    if (doubt_is_told(told, doubts->found))
        return false;
    if (doubts->found == DOUBT_MISMATCH) {
        for (uint32_t i = 0; i < told->mismatch_count; i++) {
            if (span_equal(span_of(told->mismatches[i] + 1, told->mismatches[i][0]),
                           span_of(doubts->argument, doubts->argument_len)))
                return false;
        }
        uint8_t *kept = told->mismatches[told->mismatch_count++];
        _Static_assert(sizeof *told->mismatches > sizeof doubts->argument, "an argument fits");
        kept[0] = doubts->argument_len;
        memcpy(kept + 1, doubts->argument, doubts->argument_len);
        if (told->mismatch_count < sizeof told->mismatches / sizeof *told->mismatches)
            return true;
    }
    told->kinds |= 1U << doubts->found;
    return true;
}

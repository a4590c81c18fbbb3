/* Parses the arguments of the commands for consumer groups. A well-formed id that no event can have
 * is no error, and gets the number NO_EVENT. */
#include "netd/commands/args/groups.h"

#include "common/event_tags.h"
#include "common/limits.h"

#define AUTOCLAIM_COUNT_DEFAULT 100

static bool is_one_tag(struct args *args, struct span tag);
static bool take_name(struct args *args, const char *what, struct span *ret_name);
static struct group_place place_from(const struct key *key, struct entry_id id);

/* A group's key is a stream, $partition-N, $all, or $ce-, $et- or $tag- followed by a category, an
 * event type or a tag, which is then the key's `name`. Other keys with a $ are refused. */
bool args_group_key(struct args *args, uint32_t partition_count, struct key *ret_key)
{
    if (!args_key(args, partition_count, ret_key))
        return false;
    unsigned most = key_is_category(ret_key) ? CATEGORY_LEN_MAX : EVENT_NAME_LEN_MAX;
    if (ret_key->kind == KEY_NONE || (ret_key->kind == KEY_STREAM && ret_key->name.ptr[0] == '$'))
        return args_no_virtual_key(args, partition_count);
    if (key_is_tag(ret_key))
        return is_one_tag(args, ret_key->name);
    if (ret_key->kind != KEY_OF_GROUPS || ret_key->name.len <= most)
        return true;
    buf_printf(args->error, "expected at most %u bytes after %.4s, but got %zu", most,
               (const char *)ret_key->text.ptr, ret_key->name.len);
    return false;
}

bool args_group_name(struct args *args, struct span *ret_name)
{
    return take_name(args, "group", ret_name);
}

bool args_consumer(struct args *args, struct span *ret_name)
{
    return args_holder(args, ret_name) &&
           (ret_name->len == 0 || ret_name->ptr[0] != '$' ||
            args_fail(args, "names of consumers can't begin with $: those are reserved"));
}

bool args_holder(struct args *args, struct span *ret_name)
{
    return take_name(args, "consumer", ret_name);
}

static bool is_one_tag(struct args *args, struct span tag)
{
    uint32_t count;
    if (memchr(tag.ptr, ',', tag.len) != NULL)
        return args_fail(args, "$tag- takes one tag: for several, read $all with TAGS a,b");
    return event_tags_check(tag, &count, args->error);
}

static bool take_name(struct args *args, const char *what, struct span *ret_name)
{
    if (args->left == 0)
        return args_fail(args, "syntax error");
    if (args->at->value.len > GROUP_NAME_LEN_MAX) {
        buf_printf(args->error, "a %s's name has at most %u bytes, but got %zu", what,
                   GROUP_NAME_LEN_MAX, args->at->value.len);
        return false;
    }
    *ret_name = args->at->value;
    args->at++;
    args->left--;
    return true;
}

/* --- ids --- */

bool args_place(struct args *args, const struct key *key, struct group_place *ret_place)
{
    struct entry_id id;
    if (!args_entry_id(args, &id))
        return false;
    *ret_place = place_from(key, id);
    if (key->kind == KEY_OF_GROUPS ? id.sub == 0 : id.sub != 1) {
        ret_place->number = NO_EVENT;
        args_doubt(args, DOUBT_NO_EVENT);
    }
    return true;
}

bool args_is_ticket(const struct args *args)
{
    struct span id;
    uint64_t token;
    return args->left > 0 && text_split_at(args->at->value, &id, &token);
}

bool args_ticket(struct args *args, const struct key *key, struct rec_group_ticket *ret_ticket)
{
    struct entry_id id;
    struct span text;
    uint64_t token;
    if (args->left == 0 || !text_split_at(args->at->value, &text, &token) ||
        !text_parse_id(text, 0, &id) || (key->kind == KEY_OF_GROUPS ? id.sub == 0 : id.sub != 1))
        return args_unexpected(args, "a ticket, as XREADGROUP with FIELDS returns it for this key");
    const struct group_place place = place_from(key, id);
    *ret_ticket = (struct rec_group_ticket){
        .partition = place.partition, .number = place.number, .token = token};
    args->at++;
    args->left--;
    return true;
}

bool args_places(struct args *args, const struct key *key, struct buf *places)
{
    struct group_place place;
    while (args->left > 0) {
        if (!args_place(args, key, &place))
            return false;
        BUF_PUSH(struct group_place, places, place);
    }
    return true;
}

bool args_place_after(struct args *args, const struct key *key, struct group_place *ret_place)
{
    struct entry_id id;
    if (!args_entry_id(args, &id))
        return false;
    id.sub += id.sub < UINT64_MAX;
    *ret_place = place_from(key, id);
    return true;
}

bool args_place_from(struct args *args, const struct key *key, struct group_place *ret_place)
{
    struct entry_id id;
    if (!args_range_end(args, false, &id))
        return false;
    *ret_place = place_from(key, id);
    return true;
}

bool args_place_to(struct args *args, const struct key *key, struct group_place *ret_place)
{
    struct entry_id id;
    if (!args_range_end(args, true, &id))
        return false;
    id.sub += id.sub < UINT64_MAX;
    *ret_place = place_from(key, id);
    return true;
}

/* Returns the first place whose id isn't below this one. */
static struct group_place place_from(const struct key *key, struct entry_id id)
{
    if (key->kind == KEY_OF_GROUPS)
        return (struct group_place){(uint32_t)min_u64(id.number, PARTITION_COUNT_MAX),
                                    id.sub - (id.sub > 0)};
    return (struct group_place){key->partition, id.number + (id.sub > 1 && id.number < UINT64_MAX)};
}

/* --- options --- */

static bool fail_nack_option(struct args *args, struct span word)
{
    buf_printf(args->error, "Unrecognized XNACK option ");
    text_quote(args->error, word);
    if (text_is(word, "RETRYCOUNT") || text_is(word, "FORCE"))
        buf_printf(args->error, ": it isn't supported here: SILENT, FAIL or FATAL sets the count "
                                "of deliveries, and only of pending events");
    return false;
}

/* Takes XNACK's REASON. A long one is cut between two characters, because a failure must not go
 * unreported for the length of its text. */
static bool nack_reason(struct args *args, struct msg_group_req *req)
{
    struct span *reason = &req->reason;
    if (!args_take_word(args, "REASON"))
        return true;
    if (req->number == NACK_SILENT)
        return args_fail(args, "REASON goes with FAIL or FATAL: SILENT reports no failure");
    if (!args_text(args, "the text of REASON", reason))
        return false;
    if (reason->len > GROUP_REASON_LEN_MAX) {
        for (reason->len = GROUP_REASON_LEN_MAX; (reason->ptr[reason->len] & 0xc0) == 0x80;)
            reason->len--;
    }
    return true;
}

/* Takes XNACK's DELAY if it comes next. It may stand before IDS, or after the ids. */
static bool nack_delay(struct args *args, struct msg_group_req *req)
{
    if ((req->flags & GROUP_DELAY) != 0 || !args_take_word(args, "DELAY"))
        return true;
    if (req->number == NACK_FATAL)
        return args_fail(args, "DELAY goes with SILENT or FAIL: after FATAL there is no retry");
    req->flags |= GROUP_DELAY;
    return args_bounded(args, "DELAY in milliseconds (7 days at most)", 0, GROUP_WAIT_MS_MAX,
                        &req->idle_ms);
}

bool args_nack(struct args *args, struct msg_group_req *req, struct args *ret_ids)
{
    int64_t count;
    if (args_take_word(args, "SILENT"))
        req->number = NACK_SILENT;
    else if (args_take_word(args, "FAIL"))
        req->number = NACK_FAIL;
    else if (args_take_word(args, "FATAL"))
        req->number = NACK_FATAL;
    else
        return args_fail(args, "mode must be SILENT, FAIL, or FATAL");
    if (!nack_delay(args, req))
        return false;
    if (!args_take_word(args, "IDS"))
        return fail_nack_option(args, args->at->value);
    static const char no_count[] = "numids must be a positive integer";
    if (!args_integer(args, no_count, &count))
        return false;
    if (count < 1)
        return args_fail(args, no_count);
    if (count > args->left)
        return args_fail(args, "number of IDs doesn't match numids");
    *ret_ids = *args;
    ret_ids->left = (uint32_t)count;
    args->at += count;
    args->left -= (uint32_t)count;
    return nack_delay(args, req) && nack_reason(args, req) && nack_delay(args, req) &&
           (args->left == 0 || fail_nack_option(args, args->at->value));
}

bool args_claimer(struct args *args, const char *command, struct msg_group_req *req)
{
    int64_t idle_ms;
    if (!args_consumer(args, &req->consumer))
        return false;
    if (!args_integer(args, "Invalid min-idle-time argument for ", &idle_ms))
        return args_fail(args, command);
    req->idle_ms = idle_ms > 0 ? (uint64_t)idle_ms : 0;
    return true;
}

bool args_claim(struct args *args, const struct key *key, struct buf *places, uint64_t *flags)
{
    static const char *const unsupported[] = {"IDLE", "TIME", "RETRYCOUNT", "FORCE", "LASTID"};
    struct group_place place;
    while (args->left > 0 && args_is_entry_id(args)) {
        if (!args_place(args, key, &place))
            return false;
        BUF_PUSH(struct group_place, places, place);
    }
    while (args_take_word(args, "JUSTID"))
        *flags |= GROUP_JUST_IDS;
    if (args->left == 0)
        return true;
    for (unsigned i = 0; i < sizeof unsupported / sizeof *unsupported; i++) {
        if (args_take_word(args, unsupported[i]))
            return args_fail(args, "syntax error: XCLAIM has no option but JUSTID here: XNACK "
                                   "releases an event at once, and XGROUP SETID moves the group");
    }
    buf_printf(args->error, "Unrecognized XCLAIM option ");
    text_quote(args->error, args->at->value);
    return false;
}

bool args_autoclaim(struct args *args, uint64_t *ret_count, uint64_t *flags)
{
    static const char no_count[] = "COUNT must be > 0";
    int64_t count = AUTOCLAIM_COUNT_DEFAULT;
    while (args->left > 0) {
        if (args_take_word(args, "JUSTID"))
            *flags |= GROUP_JUST_IDS;
        else if (args->left < 2 || !args_take_word(args, "COUNT"))
            return args_fail(args, "syntax error");
        else if (!args_integer(args, no_count, &count))
            return false;
        else if (count < 1 || count > INT64_MAX / 16) /* Redis's bound */
            return args_fail(args, no_count);
    }
    *ret_count = min_u64((uint64_t)count, GROUP_EVENTS_MAX);
    return true;
}

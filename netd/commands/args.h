/* The grammar of the commands' arguments: values out, or the text of an error.
 *
 * Pure. Every function returns false after it has written the error's text, without the code, into
 * args->error; the text names what was expected. Results hold views into the arguments. */
#pragma once

#include "common/utf8.h"
#include "netd/commands/doubts.h"
#include "netd/resp/events.h"
#include "netd/resp/resp.h"
#include "netd/routing/call.h"
#include "netd/subscriptions/start.h"
#include "proto/deletion.h"
#include "proto/extensions.h"
#include "proto/key.h"
#include "proto/lineage.h"
#include "proto/messages.h"

struct args {
    const struct resp_arg *at;
    uint32_t left;
    struct buf *error;     /* borrowed */
    struct doubts *doubts; /* borrowed; may be NULL */
};

enum append_option {
    OPTION_EVENT_ID = 1,
    OPTION_PARTITION_KEY = 2,
    OPTION_EXPECTED_VERSION = 4,
    OPTION_TIMESTAMP = 8,
    OPTION_PAYLOAD = 16,
    OPTION_METADATA = 32,
    OPTION_TOKEN = 64,
    OPTION_NAME = 128, /* XADD's event_name */
    OPTION_TAGS = 256,
    OPTION_DELAY = 512, /* XADD's delay and due */
    OPTION_DUE = 1024,
    OPTION_COMMAND_HASH = 2048,
    OPTION_CHAIN = 4096,
};

/* EAPPEND's CHAIN (chain.h). */
struct chain_link {
    uint64_t chain, number;
};

/* One event as the client gave it. */
struct append_args {
    struct span stream, name, payload, metadata, tags;
    struct uuid event_id;
    struct uuid partition_key;   /* given, or that of the stream's name */
    bool key_in_name;            /* it stands before the stream's name */
    struct span producer, token; /* of an id that the client chose as text */
    enum expect expect;
    uint64_t expect_version;
    uint64_t timestamp_ms;
    uint64_t due_ms; /* with OPTION_DELAY: from now */
    struct command_record command; /* the one that it records; zeroed: none */
    struct span other_id;          /* as in new_event */
    struct chain_link link;
    unsigned given; /* enum append_option bits */
    bool must_exist; /* NOMKSTREAM beside a version */
    bool is_placeholder; /* of `$deletions`: proto/deletion.h */
};

/* A range as written: `-`, `+` or a number on either side. */
struct range_args {
    uint64_t from, to;
    bool reverse;
};

/* What a decision asks of ESCAN on a stream, and of EQUERY. */
struct deciding_args {
    bool wants_state;
    bool has_level;
    enum consistency level;
};

/* What a projection asks of ESCAN on an ordered key. */
struct projecting_args {
    bool has_checkpoint, wants_deletions, wants_whole;
    struct reader_checkpoint checkpoint;
    struct span reader; /* its name; empty: none */
};

struct scan_args {
    bool is_ordered; /* set by the caller */
    struct deciding_args deciding;
    struct projecting_args projecting;
    struct range_args range;
    uint64_t count;
    struct uuid key; /* a stream's: as its name says it, until PARTITION_KEY is given */
    bool key_given;
    bool block;        /* wait for an event where there is none ... */
    uint64_t block_ms; /* ... so long; 0: as long as it takes */
    struct event_form form;
    struct buf filter; /* filter_word records; the caller releases it, after an error, too */
};

/* From the first to the last event wanted, both included. */
struct entry_range {
    bool empty;
    uint64_t from, to;
};

/* MAXLEN or MINID. */
struct trim_args {
    bool given;
    bool approximate;        /* ~: more events may stay */
    bool is_time;            /* XADD's MINID ~ was one, and isn't `given` */
    bool has_policy, acked;  /* KEEPREF, DELREF or ACKED was given; the last one */
    bool limited;            /* LIMIT was given */
    enum deletion_kind kind; /* DELETION_KEEP or DELETION_BELOW */
    uint64_t number;
};

struct xadd_args {
    struct append_args event;
    struct trim_args trim;
    bool must_exist; /* NOMKSTREAM */
};

struct xread_args {
    int64_t count;    /* 0 or less: all */
    int64_t block_ms; /* 0: as long as it takes */
    bool block;
    /* XREADGROUP: */
    struct args names; /* of the group and the consumer */
    bool no_ack, claims;
    int64_t idle_ms; /* CLAIM's */
    struct event_form form; /* FIELDS; without it, `count` is 0 */
};

/* An id as Redis has them: of two numbers. */
struct entry_id {
    uint64_t number, sub;
};

/* Decimal digits, optionally after one '+'. */
bool text_parse_u64(struct span text, uint64_t *ret_value);
/* The same without the '+'. */
bool text_parse_digits(struct span text, uint64_t *ret_value);
/* N or N-M. sub: where M is missing. */
bool text_parse_id(struct span text, uint64_t sub, struct entry_id *ret_id);
/* NULL, or what the number seems to be in place of milliseconds since 1970. */
const char *text_wrong_unit(uint64_t timestamp_ms);
/* Upper-case ASCII `keyword` against text of any case. */
bool text_is(struct span text, const char *keyword);

/* 'text', as an error shows what it complains about: a long one is cut, and what could break a line
 * or is no UTF-8 is written as \xNN. */
void text_quote(struct buf *out, struct span text);

/* Writes "unexpected string 'foo': expected <what>"; other types by their names, and "end of
 * input". */
bool args_unexpected(struct args *args, const char *what);
/* The next argument is this keyword: takes it. Never an error. */
bool args_take_word(struct args *args, const char *keyword);
bool args_end(struct args *args);
/* Notes a doubt about an argument that is accepted. */
void args_doubt(struct args *args, enum doubt doubt);
/* Refuses an option that was given before. */
bool args_once(struct args *args, bool given, const char *what);
bool args_u64(struct args *args, const char *what, uint64_t *ret_value);
/* A string of valid UTF-8. */
bool args_text(struct args *args, const char *what, struct span *ret_text);
bool args_event_name(struct args *args, struct span *ret_name);
/* A stream's name, without the partition key that may stand before it; or $deletions-N. */
bool args_stream(struct args *args, struct uuid *ret_key, struct span *ret_name);
/* what: "event id" etc., for the error's text. */
bool args_uuid(struct args *args, const char *what, struct uuid *ret_uuid);
/* Takes a partition key if it is written as a hash tag: `{school}`. */
bool args_take_tag(struct args *args, struct uuid *ret_key);
/* An id, a key's UUID or a hash tag; partition.count bounds it. */
bool args_partition(struct args *args, uint32_t partition_count, uint32_t *ret_partition);
/* A version or a sequence. False where the number can only be a time, as Redis has them in ids,
 * or a position. */
bool args_position_is_sound(struct args *args, uint64_t position);
/* noun: "version" or "sequence", for the error texts. */
bool args_range(struct args *args, const char *noun, struct range_args *ret_range);

/* EAPPEND's arguments, all of them. */
bool args_append(struct args *args, struct append_args *ret_event);
/* An EVENT of ECOMMIT, behind its stream and up to the next clause. */
bool args_commit_event(struct args *args, struct append_args *event);
/* A text of a client's choice that stands for an append: up to TOKEN_LEN_MAX bytes. */
bool args_token(struct args *args, const char *what, size_t len_min, struct span *ret_token);
/* The next event of an EMAPPEND, up to where another one starts. */
bool args_multi_event(struct args *args, struct append_args *ret_event);
/* COUNT, BLOCK, FIELDS; with by_stream PARTITION_KEY, else MATCH, EVENT and TAGS. */
bool args_scan_options(struct args *args, bool by_stream, struct scan_args *scan);
/* STATE or CONSISTENCY stands next; the second takes it. */
bool args_is_deciding(const struct args *args);
bool args_deciding(struct args *args, struct deciding_args *deciding);
/* The token that a read with STATE has returned: "watermark@partition", the latter in hex. */
bool args_state_token(struct args *args, uint32_t partition, uint64_t *ret_watermark);
/* Splits "text@hex". False: it has no such end. */
bool text_split_at(struct span text, struct span *ret_before, uint64_t *ret_number);
/* FIELDS n field ...: the keyword was taken. */
bool args_fields(struct args *args, struct event_form *form);
/* MATCH pattern, EVENT n name ..., TAGS a,b: the keyword was taken. They add to a filter. */
bool args_match(struct args *args, struct buf *filter);
bool args_event_names(struct args *args, struct buf *filter);
bool args_tags_filter(struct args *args, struct buf *filter);
/* a,b: adds these tags to the filter's last item. */
bool args_item_tags(struct args *args, struct buf *filter, uint32_t *ret_count);
/* ESUB's and EPSUB's arguments. The result is released with subscribe_args_release, after an error
 * too. */
bool args_esub(struct args *args, struct subscribe_args *ret_subscribe);
bool args_epsub(struct args *args, uint32_t partition_count, struct subscribe_args *ret_subscribe);
void subscribe_args_release(struct subscribe_args *subscribe);

/* --- args_streams.c: Redis's own commands, with errors in its words where it has them --- */
bool args_key(struct args *args, uint32_t partition_count, struct key *ret_key);
/* The same without a doubt: any name that is appended to has events. */
bool args_appended_key(struct args *args, uint32_t partition_count, struct key *ret_key);
/* args_stream for a command that reads it. */
bool args_read_stream(struct args *args, struct uuid *ret_key, struct span *ret_name);
/* A stream or a partition. */
bool args_readable_key(struct args *args, uint32_t partition_count, struct key *ret_key);
/* Writes which keys with $ there are; false. */
bool args_no_virtual_key(struct args *args, uint32_t partition_count);
/* For commands whose arguments are keys. `name PARTITION_KEY uuid`, as ESCAN takes it, would be
 * three other streams: then it is false, with the form that works as the error. */
bool args_lack_partition_key(const struct args *args, const char *command);
/* Writes the text; false. */
bool args_fail(struct args *args, const char *text);
/* N or N-M. */
bool args_entry_id(struct args *args, struct entry_id *ret_id);
/* The same of a text, which isn't taken. sub: where M is missing. */
bool args_id_of(struct args *args, struct span text, uint64_t sub, struct entry_id *ret_id);
/* The next argument is one. Never an error. */
bool args_is_entry_id(const struct args *args);
/* One end of a range: -, +, an id, or an id that is left out: (5-1. */
bool args_range_end(struct args *args, bool last, struct entry_id *ret_id);
/* The same. is_sound: judges an id's first part, and writes the error. */
bool args_range_end_by(struct args *args, bool last, bool (*is_sound)(struct args *, uint64_t),
                       struct entry_id *ret_id);
/* An integer as Redis takes it. what: the error's text, NULL: the usual one. */
bool args_integer(struct args *args, const char *what, int64_t *ret_value);
/* A number within limits, which the error names beside `what`. */
bool args_bounded(struct args *args, const char *what, uint64_t least, uint64_t most,
                  uint64_t *ret_value);
/* XRANGE's start and end, or (reverse) XREVRANGE's end and start. */
bool args_entry_range(struct args *args, bool reverse, struct entry_range *ret_range);
/* What stands behind the range: COUNT, or nothing. */
bool args_range_count(struct args *args, uint64_t *ret_count);
/* XREAD's next id isn't XREADGROUP's >. */
bool args_lack_group_id(struct args *args);
/* XREAD's id: the first event behind it; *ret_range->empty: there can be none. */
bool args_entries_after(struct args *args, struct entry_range *ret_range);
/* XREAD's arguments up to the keys: as many ids stand behind them. */
bool args_xread(struct args *args, struct xread_args *ret_xread);
bool args_xreadgroup(struct args *args, struct xread_args *ret_xread);
/* args/xadd.c: XADD's arguments. A plain entry's payload is built in `entry`. */
bool args_xadd(struct args *args, uint32_t partition_count, struct buf *entry,
               struct xadd_args *ret_xadd);
/* Its field `delay` or `due` stands next with a value, and event->given has its bit. */
bool args_schedule(struct args *args, struct append_args *event);
/* One of a command's subcommands, and how many arguments follow it. */
struct subcommand {
    const char *name;
    uint32_t least, most;
};
/* Takes the next word, which must be in the list (its end has no name); returns its place, or -1
 * with an error in Redis's words. */
int args_subcommand(struct args *args, const char *command, const struct subcommand *list);
/* Writes Redis's text for a wrong number of arguments; false. */
bool args_wrong_number(struct args *args, const char *command);

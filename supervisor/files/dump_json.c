/* Prints the lines of dump_line.h as JSON, and describes changes of consumer groups and index files
 * directly.
 *
 * Hashes and disk ids are strings of hexadecimal digits, and positions of decimal ones, because
 * many readers of JSON can't hold 64 bits. A user's bytes that aren't UTF-8 become
 * {"hex":"ff00"}. */
#include "supervisor/files/dump_json.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/groups/file.h"
#include "bucketd/core/index/index.h"
#include "bucketd/core/log/format.h"
#include "common/assert.h"
#include "common/event_tags.h"
#include "common/json_line.h"

static void on_put(struct dump_line *line, const char *key, struct dump_value value);
static void on_end(struct dump_line *line, const char *layout, struct dump_line *parent);
static int print_groups_file(struct span bytes);
static bool print_changes(struct span changes);
static enum err print_index_file(struct span bytes);
static void on_index_line(void *ctx, const struct index_line *from);

const struct dump_printer dump_json_printer = {
    .form = DUMP_JSON,
    .put = on_put,
    .end = on_end,
    .changes = print_changes,
    .groups_file = print_groups_file,
    .index_file = print_index_file,
};

/* --- values --- */

static json_t *tags_of(struct span tags)
{
    json_t *list = json_array();
    for (struct span tag; event_tags_next(&tags, &tag);)
        json_array_append_new(list, json_line_bytes(tag));
    return list;
}

/* Returns NULL if the value is to be left out. */
static json_t *json_of(struct dump_value value)
{
    char uuid[UUID_TEXT_LEN];
    switch (value.type) {
    case DUMP_NUMBER:
    case DUMP_TIME:
        return json_integer((json_int_t)value.number);
    case DUMP_HASH:
        return json_sprintf("%016lx", value.number);
    case DUMP_POSITION:
        return value.number != 0 ? json_sprintf("%lu", value.number) : NULL;
    case DUMP_VOTE:
        return value.number != 0 ? json_integer((json_int_t)(value.number - 1)) : json_null();
    case DUMP_FLAG:
        return json_boolean(value.number != 0);
    case DUMP_UUID:
        uuid_format((const struct uuid *)value.bytes.ptr, uuid);
        return json_stringn(uuid, sizeof uuid);
    case DUMP_WORD:
    case DUMP_BYTES:
        return json_line_bytes(value.bytes);
    case DUMP_TAGS:
        return value.bytes.len > 0 ? tags_of(value.bytes) : NULL;
    case DUMP_LIST:
        return json_array();
    }
    return NULL;
}

static void put_value(json_t *line, const char *name, struct dump_value value)
{
    json_t *made = json_of(value);
    if (made != NULL)
        json_object_set_new(line, name, made);
}

static void put(json_t *line, const char *name, uint64_t number)
{
    put_value(line, name, dump_number(number));
}

static void put_bytes(json_t *line, const char *name, struct span bytes)
{
    put_value(line, name, dump_bytes(bytes));
}

/* --- lines --- */

static json_t *begin(const char *type)
{
    return json_pack("{s:s}", "type", type);
}

/* Prints the line, and releases it. The output is ASCII, because other bytes can be commands to a
 * terminal. */
static void print(json_t *line)
{
    char *text = json_dumps(line, JSON_COMPACT | JSON_ENSURE_ASCII);
    ASSERT(text != NULL);
    puts(text);
    free(text);
    json_decref(line);
}

static void print_damage(const char *what)
{
    print(json_pack("{s:s, s:s}", "type", "damaged", "what", what));
}

static void on_put(struct dump_line *line, const char *key, struct dump_value value)
{
    if (line->object == NULL)
        line->object = json_object();
    put_value(line->object, key, value);
    if (value.type == DUMP_LIST)
        line->list = json_object_get(line->object, key);
}

static void on_end(struct dump_line *line, const char *, struct dump_line *parent)
{
    if (parent != NULL)
        json_array_append_new(parent->list, line->object);
    else
        print(line->object);
}

/* --- consumer groups --- */

static int print_groups_file(struct span bytes)
{
    struct snapshot_header header;
    if (bytes.len < sizeof header) {
        print_damage("the file is too short");
        return 1;
    }
    memcpy(&header, bytes.ptr, sizeof header);
    json_t *line = begin("groups");
    put(line, "last_idx", header.last_idx);
    put_value(line, "chain", dump_as(DUMP_HASH, header.last_chain));
    const struct span body = span_of(bytes.ptr + sizeof header, bytes.len - sizeof header);
    struct groups_file_parts parts = groups_file_split(&header, body);
    if (parts.timers.len >= sizeof(uint64_t))
        put(line, "schedules", load_u64(parts.timers.ptr));
    print(line);
    return print_changes(parts.changes) ? 0 : 1;
}

static const char *change_name(const struct change *change)
{
    switch (change->kind) {
    case CHANGE_CREATE:
        return "created";
    case CHANGE_DESTROY:
        return "destroyed";
    case CHANGE_NAME:
        return "consumer_comes";
    case CHANGE_FORGET:
        return "consumer_goes";
    case CHANGE_CONFIG:
        return "configured";
    case CHANGE_LINEAGE:
        return "lineage";
    case CHANGE_DIVIDED:
        return "divided";
    case CHANGE_PLAN:
        return "plan";
    case CHANGE_COPIED:
        return "copied";
    case CHANGE_AGES:
        return "ages";
    case CHANGE_NEXT:
        return "next";
    case CHANGE_CLEAR:
        return "cleared";
    case CHANGE_DONE:
        return "acknowledged";
    case CHANGE_ADD:
    case CHANGE_WAIT:
    case CHANGE_HOLD:
        break;
    }
    if (change->holding.holder >= HOLDER_FIRST)
        return "given";
    return change->holding.holder == HOLDER_PARKED ? "parked" : "waits";
}

static void put_config(json_t *line, struct span packed)
{
    struct rec_group_config config;
    (void)group_config_read(packed, &config);
    put(line, "lease", config.lease_ms);
    put(line, "max_deliveries", config.deliveries_max);
    put(line, "backoff_first", config.backoff_first_ms);
    put(line, "backoff_max", config.backoff_max_ms);
    put_value(line, "by_stream", dump_as(DUMP_FLAG, config.by_stream));
    put(line, "filter_bytes", config.filter.len);
}

static bool print_changes(struct span changes)
{
    struct change_reader reader = changes_read(changes);
    while (changes_next(&reader)) {
        const struct change *change = &reader.change;
        enum change_kind kind = change->kind;
        bool holds = kind == CHANGE_ADD || kind == CHANGE_WAIT || kind == CHANGE_HOLD;
        json_t *line = begin("change");
        put(line, "group", change->group);
        put_bytes(line, "kind", span_str(change_name(change)));
        if (kind == CHANGE_CREATE)
            put_bytes(line, "key", change->key);
        if (kind == CHANGE_CREATE || kind == CHANGE_NAME)
            put_bytes(line, "name", change->name);
        if (change_has_partition(kind))
            put(line, "partition", change->place.partition);
        if (kind == CHANGE_NEXT || change_is_of_event(kind))
            put(line, "event", change->place.number);
        if (kind == CHANGE_NAME || kind == CHANGE_FORGET ||
            (holds && change->holding.holder >= HOLDER_FIRST))
            put(line, "consumer", change->holding.holder);
        if (holds)
            put(line, "deliveries", change->holding.deliveries);
        if (holds && change->holding.due_ms != 0)
            put(line, holding_is_length(&change->holding) ? "delay" : "due",
                change->holding.due_ms);
        if (kind == CHANGE_CONFIG)
            put_config(line, change->config);
        if (kind == CHANGE_DIVIDED)
            put(line, "divided_idx", change->divided_idx);
        print(line);
    }
    if (reader.at.bad)
        print_damage("a change of consumer groups can't be read");
    return !reader.at.bad;
}

/* --- index files --- */

static enum err print_index_file(struct span bytes)
{
    return index_walk(bytes, on_index_line, NULL);
}

static json_t *json_of_index_field(const struct index_field *field)
{
    switch (field->type) {
    case INDEX_FIELD_NUMBER:
        return json_integer((json_int_t)field->number);
    case INDEX_FIELD_HEX:
        return json_sprintf("%0*lx", field->digits, field->number);
    case INDEX_FIELD_RANGE:
        return json_pack("[I, I]", (json_int_t)field->number, (json_int_t)field->last);
    case INDEX_FIELD_UUID:
        return json_of(dump_uuid(field->uuid));
    }
    return NULL;
}

static void on_index_line(void *, const struct index_line *from)
{
    json_t *line = begin(from->word != NULL ? from->word : from->fields[0].key);
    if (from->name != NULL)
        put_bytes(line, "name", *from->name);
    for (const struct index_field *field = from->fields; field->key != NULL; field++)
        json_object_set_new(line, field->key, json_of_index_field(field));
    print(line);
}

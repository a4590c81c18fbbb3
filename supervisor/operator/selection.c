/* Makes the selection of `sierradb tail`. A pattern, a key such as $ce-order, --all, --after or
 * --since makes it a filter over all events. Combinations that can't be followed are refused, and
 * those that probably match nothing get a warning. */
#include "supervisor/operator/selection.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/event_tags.h"
#include "common/glob.h"
#include "common/limits.h"
#include "common/stream_name.h"
#include "common/utf8.h"
#include "proto/deletion.h"
#include "proto/key.h"
#include "proto/pattern.h"
#include "proto/resp_client.h"
#include "proto/mismatch.h"

static const char wildcards[] = "*?[";

static bool is_pattern(const char *text);
static bool is_ordered_key(const char *text);
static char *name_of(const char *text);
static bool add_stream(struct selection *selection, const char *text);
static bool add_key(struct selection *selection, const char *text);
static bool add_match(struct selection *selection, const char *text);
static bool refuse(const char *text, const char *why);
static void add_word(struct selection *selection, struct span word);

bool selection_make(const struct options *options, struct selection *ret_selection)
{
    bool all = options_get(options, "all") != NULL;
    uint32_t named = options->words_count - 1;
    bool needs_order =
        options_get(options, "after") != NULL || options_get(options, "since") != NULL;
    *ret_selection = (struct selection){
        .of_all = all || needs_order, .needs_order = needs_order, .options = options};
    if (all == (named > 0)) {
        fprintf(stderr,
                "sierradb: expected names of streams, patterns such as 'cart-*', or --all\n");
        return false;
    }
    for (uint32_t i = 1; i <= named; i++) {
        const char *word = options->words[i];
        ret_selection->of_all |=
            is_pattern(word) || is_ordered_key(word) || strcmp(word, DELETIONS_STREAM) == 0;
    }
    options_join_tags(options, &ret_selection->tags);
    for (uint32_t i = 1; i <= named; i++) {
        const char *word = options->words[i];
        if (!(is_ordered_key(word)    ? add_key(ret_selection, word)
              : ret_selection->of_all ? add_match(ret_selection, word)
                                      : add_stream(ret_selection, word)))
            return false;
    }
    selection_warn_of_filters(options);
    if (options->events.count > 0) {
        char count[16];
        snprintf(count, sizeof count, "%u", options->events.count);
        add_word(ret_selection, span_str("EVENT"));
        add_word(ret_selection, span_str(count));
    }
    for (unsigned i = 0; i < options->events.count; i++)
        add_word(ret_selection, span_str(options->events.values[i]));
    if (ret_selection->of_all && ret_selection->tags.len > 0) {
        add_word(ret_selection, span_str("TAGS"));
        add_word(ret_selection, buf_span(&ret_selection->tags));
    }
    return true;
}

void selection_warn(const char *text, const char *advice)
{
    struct buf visible = {0};
    if (advice == NULL)
        return;
    utf8_put_visible(&visible, span_str(text));
    fprintf(stderr, "sierradb: warning: '%.*s' probably matches no event; %s\n", (int)visible.len,
            (const char *)visible.ptr, advice);
    buf_release(&visible);
}

void selection_warn_of_filters(const struct options *options)
{
    for (unsigned i = 0; i < options->events.count; i++) {
        const char *type = options->events.values[i];
        selection_warn(type, mismatch_of_type(span_str(type)));
    }
    for (unsigned i = 0; i < options->tags.count; i++) {
        const char *tag = options->tags.values[i];
        selection_warn(tag, mismatch_of_tags(span_str(tag)));
    }
}

void selection_release(struct selection *selection)
{
    for (uint32_t i = 0; i < selection->streams_count; i++)
        free(selection->streams[i]);
    free((void *)selection->streams);
    buf_release(&selection->tags);
    buf_release(&selection->filter);
    *selection = (struct selection){0};
}

bool selection_has_event(const struct selection *selection, struct span name, struct span tags)
{
    const struct options *options = selection->options;
    bool found = options->events.count == 0;
    for (unsigned i = 0; i < options->events.count && !found; i++)
        found = span_equal(span_str(options->events.values[i]), name);
    struct span tag;
    for (struct span wanted = buf_span(&selection->tags); found && event_tags_next(&wanted, &tag);)
        found = event_tags_have(tags, tag);
    return found;
}

bool selection_misses(const char *name)
{
    return is_pattern(name) && !glob_match(span_str(name), span_str(name));
}

void selection_escape(const char *name, struct buf *out)
{
    pattern_escape(span_str(name), out);
}

void selection_print(const struct selection *selection, struct buf *out)
{
    const struct options *options = selection->options;
    if (options->words_count == 1)
        buf_printf(out, "all streams");
    for (unsigned i = 1; i < options->words_count; i++) {
        buf_printf(out, "%s", i > 1 ? ", " : "");
        utf8_put_visible(out, span_str(options->words[i]));
    }
    for (unsigned i = 0; i < options->events.count; i++) {
        buf_printf(out, "%s", i == 0 ? ", named " : " or ");
        utf8_put_visible(out, span_str(options->events.values[i]));
    }
    if (selection->tags.len > 0) {
        buf_printf(out, ", tagged ");
        utf8_put_visible(out, buf_span(&selection->tags));
    }
}

/* Whether the text has a wildcard without a backslash before it. */
static bool is_pattern(const char *text)
{
    for (; *text != '\0'; text++) {
        if (*text == '\\' && text[1] != '\0')
            text++;
        else if (strchr(wildcards, *text) != NULL)
            return true;
    }
    return false;
}

static bool is_ordered_key(const char *text)
{
    return text[0] == '$' && key_parse(span_str(text), 1).kind == KEY_OF_GROUPS;
}

/* Returns a copy of the name without its escapes. In a name without wildcard characters, such as
 * DOMAIN\ann, backslashes stand for themselves. */
static char *name_of(const char *text)
{
    char *name = strdup(text), *to = name;
    ASSERT(name != NULL);
    if (strpbrk(text, wildcards) == NULL)
        return name;
    for (; *text != '\0'; text++) {
        text += *text == '\\' && text[1] != '\0';
        *to++ = *text;
    }
    *to = '\0';
    return name;
}

/* Subscriptions know $deletions-N only by its partition key. */
static bool add_stream(struct selection *selection, const char *text)
{
    const struct key key = key_parse(span_str(text), PARTITION_COUNT_MAX);
    struct buf name = {0};
    if (key.kind == KEY_PARTITION)
        return refuse(text,
                      "is no stream: follow --all, or read it with `sierradb run EPSCAN N - +`");
    /* A wildcard here has a backslash, and so is meant as it is. */
    selection_warn(text, strchr(text, '*') == NULL ? mismatch_of_key(&key) : NULL);
    if (selection->streams == NULL)
        selection->streams = (char **)calloc(selection->options->words_count, sizeof(char *));
    ASSERT(selection->streams != NULL);
    if (text[0] == '$' && key.kind == KEY_STREAM)
        stream_name_print(&name, &key.partition_key, key.name);
    buf_append_zeros(&name, 1);
    selection->streams[selection->streams_count++] =
        name_of(name.len > 1 ? (char *)name.ptr : text);
    buf_release(&name);
    return true;
}

/* Adds a key such as $ce-order as a filter, so that it also works on partitions. */
static bool add_key(struct selection *selection, const char *text)
{
    const struct options *options = selection->options;
    const struct key key = key_parse(span_str(text), 1);
    const bool is_alone = options->words_count == 2;
    if (is_pattern(text))
        return refuse(text,
                      "is a key, and no pattern: write a pattern for names, such as 'cart-*'");
    selection_warn(text, mismatch_of_key(&key));
    if (is_alone)
        selection->key = text;
    if (key_is_category(&key)) {
        struct buf pattern = {0};
        pattern_of_category(key.name, &pattern);
        add_word(selection, span_str("MATCH"));
        add_word(selection, buf_span(&pattern));
        buf_release(&pattern);
    } else if (!is_alone) {
        return refuse(text,
                      "stands alone: name the streams, and narrow them with --event and --tag");
    } else if (key_is_tag(&key)) {
        buf_printf(&selection->tags, "%s%s", selection->tags.len > 0 ? "," : "",
                   (const char *)key.name.ptr);
    } else if (key.name.len > 0 && options->events.count > 0) {
        return refuse(text, "names the event type already: for several, use --all and --event");
    } else if (key.name.len > 0) {
        add_word(selection, span_str("EVENT"));
        add_word(selection, span_str("1"));
        add_word(selection, key.name);
    }
    return true;
}

/* The server compares patterns with names, without the partition keys that may stand before them.
 */
static bool add_match(struct selection *selection, const char *text)
{
    struct uuid key;
    struct span rest;
    struct buf pattern = {0};
    stream_name_parse(span_str(text), &key, &rest);
    if (rest.len < strlen(text)) {
        fprintf(stderr,
                "sierradb: '%s' names a partition key, which doesn't go together with patterns, "
                "--after or --since: follow its streams by their names alone\n",
                text);
        return false;
    }
    if (text[0] == '$' && !is_pattern(text) && strcmp(text, DELETIONS_STREAM) != 0)
        return refuse(text,
                      "can't be followed with patterns, --after or --since. Of the names with "
                      "$, these can: $all, $ce-CATEGORY, $et-EVENT, $tag-TAG and $deletions");
    if (is_pattern(text)) {
        selection_warn(text, mismatch_of_pattern(rest));
        buf_append_span(&pattern, rest);
    } else {
        char *name = name_of(text);
        selection_escape(name, &pattern);
        free(name);
    }
    add_word(selection, span_str("MATCH"));
    add_word(selection, buf_span(&pattern));
    buf_release(&pattern);
    return true;
}

static bool refuse(const char *text, const char *why)
{
    fprintf(stderr, "sierradb: '%s' %s\n", text, why);
    return false;
}

static void add_word(struct selection *selection, struct span word)
{
    resp_command_add(&selection->filter, word);
    selection->filter_words++;
}

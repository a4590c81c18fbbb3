/* Checks and builds the patterns of streams' names. */
#include "proto/pattern.h"

#include "common/stream_name.h"
#include "proto/deletion.h"

static const char *advice_for(struct span text);
static bool begins(struct span text, const char *prefix);

bool pattern_check(struct span text, struct buf *why)
{
    const char *advice = advice_for(text);
    if (advice != NULL)
        buf_printf(why, "expected a pattern for names of streams, but got a key: %s", advice);
    return advice == NULL;
}

void pattern_escape(struct span name, struct buf *out)
{
    for (size_t i = 0; i < name.len; i++) {
        if (strchr("*?[\\", name.ptr[i]) != NULL)
            buf_append(out, "\\", 1);
        buf_append(out, &name.ptr[i], 1);
    }
}

void pattern_of_category(struct span category, struct buf *out)
{
    pattern_escape(category, out);
    buf_printf(out, "[-:]*");
}

static const char *advice_for(struct span text)
{
    struct uuid key;
    struct span name;
    if (span_equal(text, span_str("$all")))
        return "for all streams, write *";
    if (begins(text, "$ce-"))
        return "for $ce-order, write order[-:]*";
    if (begins(text, "$et-"))
        return "select an event type with EVENT (--event)";
    if (begins(text, "$tag-"))
        return "select a tag with TAGS (--tag)";
    if (begins(text, "$partition-"))
        return "read a partition with EPSCAN";
    if (begins(text, DELETIONS_STREAM "-"))
        return "the pattern " DELETIONS_STREAM " matches the deletion log of each partition";
    if (!begins(text, "{"))
        return NULL;
    stream_name_parse(text, &key, &name);
    return name.len == text.len ? NULL
                                : "leave out {UUID}, which isn't part of a name, or read that "
                                  "partition key with EQUERY";
}

static bool begins(struct span text, const char *prefix)
{
    const size_t len = strlen(prefix);
    return text.len >= len && memcmp(text.ptr, prefix, len) == 0;
}

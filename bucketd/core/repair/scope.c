/* Finds a scope: list_stream does step 1 of scope.h if the caller asks for it, and follow_stream
 * step 2. The scope changes only after a lookup has succeeded, so one that must wait for the disk
 * is repeated. */
#include "bucketd/core/repair/scope.h"

#define NEWEST UINT64_MAX

static enum err list_stream(struct scope *scope, struct segments *segments);
static enum err follow_stream(struct scope *scope, struct segments *segments);

static bool is_listing(const struct scope *scope)
{
    return scope->cursor.segment < scope->unlisted_end;
}

void scope_begin(struct scope *scope, struct touched *touched, uint64_t from)
{
    scope_release(scope);
    *scope = (struct scope){.from = from, .touched = *touched, .before = NEWEST};
    *touched = (struct touched){.streams.seed = touched->streams.seed};
    if (from > 0)
        buf_append_zeros(&scope->marks, from);
}

/* The walk begins one segment before `from`, which was the log's newest when the last pass
 * began. */
void scope_find_trims(struct scope *scope, uint64_t end)
{
    scope->cursor.segment = scope->from - (scope->from > 0);
    scope->unlisted_end = end;
}

void scope_release(struct scope *scope)
{
    erasures_clear(&scope->touched.streams);
    buf_release(&scope->marks);
    *scope = (struct scope){0};
}

bool scope_is_known(const struct scope *scope)
{
    return scope->from == 0 || (!scope->touched.has_overflowed && !is_listing(scope) &&
                                scope->at == scope->touched.streams.records.len);
}

enum err scope_step(struct scope *scope, struct segments *segments)
{
    enum err err = ERR_CORRUPT;
    if (!scope->touched.has_overflowed && !segments->holed)
        err = is_listing(scope) ? list_stream(scope, segments) : follow_stream(scope, segments);
    if (err == ERR_AGAIN)
        return err;
    if (err != ERR_OK)
        scope_release(scope);
    return ERR_OK;
}

bool scope_has(const struct scope *scope, uint64_t segment)
{
    ASSERT(scope_is_known(scope));
    return segment >= scope->from || scope->marks.ptr[segment] != 0;
}

static enum err list_stream(struct scope *scope, struct segments *segments)
{
    struct stream_cursor cursor = scope->cursor;
    const enum err err = segments_next_stream(segments, &cursor);
    if (err == ERR_NOTFOUND)
        cursor = (struct stream_cursor){.segment = cursor.segment + 1};
    else if (err != ERR_OK)
        return err;
    else if (cursor.stream.first > 0)
        touched_add(&scope->touched, cursor.partition, stream_cursor_name(&cursor),
                    (struct erasure_range){0, cursor.stream.first});
    scope->cursor = cursor;
    return ERR_OK;
}

/* Finds the next older segment with the current stream, and marks that segment if its versions
 * overlap the deleted ones. */
static enum err follow_stream(struct scope *scope, struct segments *segments)
{
    struct erasure deleted;
    struct index_stream found;
    size_t next = scope->at;
    uint32_t i = 0;
    (void)erasures_next(&scope->touched.streams, &next, &deleted);
    (void)segments_find_part(segments, scope->before, &i);
    const enum err err =
        segments_find_stream(segments, deleted.partition, deleted.stream, i, &i, &found, NULL);
    if (err != ERR_OK && err != ERR_NOTFOUND)
        return err;
    if (segments->holed) /* The lookup may just have found a hole. */
        return ERR_CORRUPT;
    if (err == ERR_OK) {
        scope->before = segments->list[i].number;
        if (scope->before < scope->from && found.first_version < deleted.range.below &&
            found.first_version + found.count > deleted.range.from)
            scope->marks.ptr[scope->before] = 1;
    }
    if (err == ERR_NOTFOUND || found.first_version <= deleted.range.from) {
        scope->at = next;
        scope->before = NEWEST;
    }
    return ERR_OK;
}

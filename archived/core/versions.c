/* A busy bucket leaves 17,000 old versions a day, so listing them all each time would cost more
 * than the uploads do. A scan (versions.h) tries to show that all are clean up to scan->idx, and is
 * only of use above proven_idx, which is proven already. It skips what can't matter: the folders of
 * other buckets, and the objects that begin after the erasures.
 *
 * If an old version of this bucket is clean only up to a lower marker, scan->idx falls to that
 * marker. Nothing is known of another generation, so each of its versions blocks the scan.
 *
 * Invariants:
 * 1. scan->after only advances, and never passes a version that may have content which the entries
 *    up to scan->idx erase.
 * 2. scan->idx only falls, and stays above proven_idx. */
#include "archived/core/versions.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/generation.h"

/* A key's meaning for the scan. */
enum key_kind { KEY_HARMLESS, KEY_OWN_OBJECT, KEY_OTHER_OBJECT };

static void sort(struct version_page *page);
static enum key_kind classify(const struct version_scan *scan, const char *key, const char *folder,
                              struct object_name *ret_name, char next[static VERSION_KEY_SIZE]);
static uint64_t clean_marker_idx(const struct version_rules *rules, const struct listed *object,
                                 int64_t listed_until_ms, uint64_t idx_max);

static size_t version_count(const struct version_page *page)
{
    return BUF_COUNT(struct version, &page->versions);
}

static struct version *version_at(const struct version_page *page, size_t i)
{
    return &BUF_ITEMS(struct version, &page->versions)[i];
}

static const char *key_at(const struct version_page *page, size_t i)
{
    return (const char *)page->texts.ptr + version_at(page, i)->key_at;
}

void version_page_release(struct version_page *page)
{
    buf_release(&page->versions);
    buf_release(&page->texts);
    *page = (struct version_page){0};
}

void version_page_add(struct version_page *page, const char *key, struct version version)
{
    version.key_at = page->texts.len;
    buf_append(&page->texts, key, strlen(key) + 1);
    BUF_PUSH(struct version, &page->versions, version);
}

bool version_page_cut(struct version_page *page)
{
    size_t kept = version_count(page);
    sort(page);
    while (kept > 0 && strcmp(key_at(page, kept - 1), key_at(page, version_count(page) - 1)) == 0)
        kept--;
    if (kept > 0)
        page->versions.len = kept * sizeof(struct version);
    return kept > 0;
}

enum scan_state version_scan_take(struct version_scan *scan, struct version_page *page,
                                  const struct version_rules *rules, uint64_t *ret_deletions)
{
    const size_t count = version_count(page);
    sort(page);
    *ret_deletions = 0;
    for (size_t i = 0; i < count; i++) {
        const struct version *version = version_at(page, i);
        const char *key = key_at(page, i);
        struct listed object = {.stored_ms = version->made_ms};
        char next[VERSION_KEY_SIZE];
        if (strcmp(key, scan->after) <= 0)
            continue;
        const enum key_kind kind = classify(scan, key, rules->folder, &object.name, next);
        if (kind == KEY_OTHER_OBJECT && !version->is_deletion)
            return SCAN_BLOCKED;
        if (kind == KEY_OWN_OBJECT && !version->is_deletion && !version->is_latest) {
            const bool has_newer = i > 0 && strcmp(key_at(page, i - 1), key) == 0;
            const int64_t listed_until_ms =
                has_newer ? version_at(page, i - 1)->made_ms - page->error_ms : INT64_MIN;
            const uint64_t idx = clean_marker_idx(rules, &object, listed_until_ms, scan->idx);
            if (idx <= rules->proven_idx)
                return SCAN_BLOCKED;
            scan->idx = idx;
        }
        *ret_deletions += version->is_deletion;
        if (i + 1 == count || strcmp(key_at(page, i + 1), key) != 0)
            memcpy(scan->after, next, sizeof scan->after);
    }
    return page->is_last ? SCAN_DONE : SCAN_GOES_ON;
}

/* Orders versions by key, and then from the newest to the oldest. Within a second, a deletion
 * counts as newer. */
static int compare(const void *one, const void *other, void *texts)
{
    const struct version *a = one;
    const struct version *b = other;
    const int order = strcmp((char *)texts + a->key_at, (char *)texts + b->key_at);
    if (order != 0)
        return order;
    if (a->is_latest != b->is_latest)
        return a->is_latest ? -1 : 1;
    if (a->made_ms != b->made_ms)
        return a->made_ms > b->made_ms ? -1 : 1;
    return (int)b->is_deletion - (int)a->is_deletion;
}

/* Some servers send all deletions first, or last. */
static void sort(struct version_page *page)
{
    if (version_count(page) > 1)
        qsort_r(page->versions.ptr, version_count(page), sizeof(struct version), compare,
                page->texts.ptr);
}

/* Returns what the key means for the scan, and sets `next` to the key after which the scan goes on.
 * To skip the folder TOP/, that is TOP0, since '0' is the character after the slash. */
static enum key_kind classify(const struct version_scan *scan, const char *key, const char *folder,
                              struct object_name *ret_name, char next[static VERSION_KEY_SIZE])
{
    const size_t top_len = strcspn(key, "/");
    uint64_t generation;
    (void)snprintf(next, VERSION_KEY_SIZE, "%.*s", (int)top_len, key);
    if (key[top_len] == '\0')
        return KEY_HARMLESS;
    const bool is_own_generation = strncmp(key, folder, top_len + 1) == 0;
    const bool is_own = strncmp(key, folder, strlen(folder)) == 0;
    const bool is_object = object_name_parse(strrchr(key, '/') + 1, ret_name);
    if (is_own_generation && strcmp(key, folder) < 0) {
        (void)snprintf(next, VERSION_KEY_SIZE, "%s", folder);
        return KEY_HARMLESS;
    }
    if (is_own_generation ? !is_own || (is_object && ret_name->after >= scan->idx)
                          : !generation_parse(next, &generation)) {
        (void)snprintf(next, VERSION_KEY_SIZE, "%.*s0", (int)top_len, key);
        return KEY_HARMLESS;
    }
    (void)snprintf(next, VERSION_KEY_SIZE, "%s", key);
    if (!is_object || object_is_empty(ret_name))
        return KEY_HARMLESS;
    return is_own ? KEY_OWN_OBJECT : KEY_OTHER_OBJECT;
}

/* Returns the highest marker up to idx_max for which the object is clean, or 0. A marker vouches
 * for an object that was stored before its listing, and still there when it was written. */
static uint64_t clean_marker_idx(const struct version_rules *rules, const struct listed *object,
                                 int64_t listed_until_ms, uint64_t idx_max)
{
    const struct listed_marker *markers = BUF_ITEMS(struct listed_marker, &rules->listing->markers);
    const size_t count = BUF_COUNT(struct listed_marker, &rules->listing->markers);
    uint64_t clean_idx = listed_clean_idx(object);
    uint64_t idx = 0;
    for (size_t k = 0; k < count; k++) {
        if (marker_has_seen(&markers[k], object, rules->in_flight_ms_max) &&
            markers[k].stored_ms < listed_until_ms)
            clean_idx = max_u64(clean_idx, markers[k].name.erased_idx);
    }
    if (clean_idx >= idx_max)
        return idx_max;
    for (size_t k = 0; k < count; k++) {
        if (markers[k].name.erased_idx <= clean_idx)
            idx = max_u64(idx, markers[k].name.erased_idx);
    }
    return idx;
}

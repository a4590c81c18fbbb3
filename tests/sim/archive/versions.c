/* Simulates the versioning of an object storage, to test that the archive reports an erasure as
 * complete only after all old versions with the content have expired.
 *
 * A run's storage keeps no versions (VERSIONING_OFF), lists them (LISTED), or keeps them and
 * refuses to list them (HIDDEN). A deleted object leaves an old version and a delete marker, which
 * expire late and in no order. A listing is cut into pages at random keys, and its times are a
 * little late. The keys lie between those of other buckets, of a removed generation and of another
 * program. archived's scan must wait for the versions of the removed generation, an earlier folder
 * of this store that may have the content too, and skip the others. oracle.c makes the checks. */
#include <stdio.h>

#include "tests/sim/archive/world.h"

#define EXPIRY_MS      200000
#define LATE_MS_MAX    400000
#define CLOCK_ERROR_MS 2000
#define PAGE_KEYS_MAX  40U

static size_t old_count(const struct world *world)
{
    return BUF_COUNT(struct old_version, &world->old_versions);
}

static const struct old_version *old_at(const struct world *world, size_t i)
{
    return &BUF_ITEMS(struct old_version, &world->old_versions)[i];
}

static void add_foreign(struct world *world, const char *folder, int64_t expires_ms)
{
    struct old_version old = {.folder = folder, .expires_ms = expires_ms};
    object_name_print(&(struct object_name){.last = 1, .size = 1}, old.stored.name);
    BUF_PUSH(struct old_version, &world->old_versions, old);
}

void versions_init(struct world *world)
{
    world->versioning = draw(world, 2) == 0 ? VERSIONING_OFF : VERSIONING_LISTED;
    if (world->keeps_ms > 0 && draw(world, 4) == 0)
        world->versioning = VERSIONING_HIDDEN;
    if (world->versioning != VERSIONING_LISTED)
        return;
    add_foreign(world, "20261230-052737-ffffff/00000/", INT64_MAX);
    add_foreign(world, "20261230-052737-ffffff/00002/", INT64_MAX);
    add_foreign(world, "logs/", INT64_MAX);
    world->generation_expires_ms = draw(world, 3) == 0 ? (int64_t)draw(world, 2000000) : 0;
    add_foreign(world, draw(world, 2) == 0 ? "initial/00007/" : "20260101-000000-000001/00000/",
                world->generation_expires_ms);
}

/* Keeps a deleted object as an old version. A storage that hides its versions keeps them no longer
 * than the operator has declared (keeps_ms). */
void versions_on_removed(struct world *world, const struct stored *stored)
{
    const int64_t lasts_ms = world->versioning == VERSIONING_HIDDEN
                                 ? (int64_t)draw(world, world->keeps_ms)
                                 : EXPIRY_MS + (int64_t)draw(world, LATE_MS_MAX);
    const struct old_version old = {OWN_FOLDER, *stored, world->now_ms, world->now_ms + lasts_ms};
    if (world->versioning != VERSIONING_OFF)
        BUF_PUSH(struct old_version, &world->old_versions, old);
}

static void add(struct world *world, struct version_page *page, const char *after, const char *last,
                const char *key, struct version version)
{
    version.made_ms += (int64_t)draw(world, CLOCK_ERROR_MS);
    if (strcmp(key, after) > 0 && (last == NULL || strcmp(key, last) <= 0))
        version_page_add(page, key, version);
}

/* Adds the versions of the keys after `after` and up to `last` to the page; NULL means no upper
 * bound. A delete marker stays listed for EXPIRY_MS after its old version has expired. */
static void list_up_to(struct world *world, const char *after, const char *last,
                       struct version_page *page)
{
    char key[VERSION_KEY_SIZE];
    for (size_t i = 0; i < stored_count(world); i++) {
        const struct stored *stored = stored_at(world, i);
        (void)snprintf(key, sizeof key, OWN_FOLDER "%s", stored->name);
        add(world, page, after, last, key,
            (struct version){.made_ms = stored->stored_ms, .is_latest = true});
    }
    for (size_t i = 0; i < old_count(world); i++) {
        const struct old_version *old = old_at(world, i);
        if (old->expires_ms < world->now_ms - EXPIRY_MS)
            continue;
        (void)snprintf(key, sizeof key, "%s%s", old->folder, old->stored.name);
        if (old->expires_ms > world->now_ms)
            add(world, page, after, last, key, (struct version){.made_ms = old->stored.stored_ms});
        add(world, page, after, last, key,
            (struct version){.made_ms = old->deleted_ms, .is_latest = true, .is_deletion = true});
    }
}

void versions_list(struct world *world, const char *after, struct version_page *page)
{
    struct version_page all = {0};
    const char *last = NULL;
    world->version_lists++;
    page->error_ms = CLOCK_ERROR_MS;
    page->is_refused = world->versioning == VERSIONING_HIDDEN;
    list_up_to(world, after, NULL, &all);
    const size_t count = BUF_COUNT(struct version, &all.versions);
    const size_t place = draw(world, PAGE_KEYS_MAX);
    if (version_page_cut(&all) && place < BUF_COUNT(struct version, &all.versions) &&
        count > PAGE_KEYS_MAX / 2)
        last = (char *)all.texts.ptr + BUF_ITEMS(struct version, &all.versions)[place].key_at;
    page->is_last = last == NULL || PLANTED(world, PLANT_FIRST_PAGE);
    list_up_to(world, after, last, page);
    version_page_release(&all);
}

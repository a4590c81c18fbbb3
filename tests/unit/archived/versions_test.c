/* Which old versions block a scan, and how few pages it reads. */
#include "archived/core/versions.h"

#include <stdio.h>

#include "tests/unit/run.h"

#define OWN       "initial/00001/"
#define MARKED_MS 100000

/* Markers for the entries 50 and 100, and a scan for the latter. */
struct scene {
    struct listing listing;
    struct version_scan scan;
    struct version_page page;
    char key[VERSION_KEY_SIZE]; /* the last that was added */
};

static void begin(struct scene *scene)
{
    const struct listed_marker markers[] = {{{.erased_idx = 50}, MARKED_MS / 2},
                                            {{.erased_idx = 100}, MARKED_MS}};
    *scene = (struct scene){.scan.idx = 100};
    buf_append(&scene->listing.markers, markers, sizeof markers);
}

/* An object with the entry behind `after`, stored at the time 1. Its deletion comes last. */
static void add_deleted(struct scene *scene, const char *folder, uint64_t after, int64_t deleted_ms)
{
    char name[OBJECT_NAME_SIZE];
    object_name_print(&(struct object_name){.after = after, .last = after + 1, .size = 9}, name);
    (void)snprintf(scene->key, sizeof scene->key, "%s%s", folder, name);
    version_page_add(&scene->page, scene->key, (struct version){.made_ms = 1});
    version_page_add(
        &scene->page, scene->key,
        (struct version){.made_ms = deleted_ms, .is_latest = true, .is_deletion = true});
}

static enum scan_state take(struct scene *scene)
{
    const struct version_rules rules = {OWN, &scene->listing, 1000, 0};
    uint64_t deletions;
    scene->page.error_ms = 2000;
    const enum scan_state state = version_scan_take(&scene->scan, &scene->page, &rules, &deletions);
    version_page_release(&scene->page);
    return state;
}

START_TEST(a_marker_vouches_for_what_was_deleted_after_it)
{
    struct scene scene;
    begin(&scene);
    add_deleted(&scene, OWN, 1, MARKED_MS + 2001);
    ck_assert(take(&scene) == SCAN_GOES_ON && scene.scan.idx == 100);
    add_deleted(&scene, OWN, 2, MARKED_MS + 2000);
    ck_assert(take(&scene) == SCAN_GOES_ON && scene.scan.idx == 50);
    const struct version_scan before = scene.scan;
    add_deleted(&scene, OWN, 3, 2);
    ck_assert(take(&scene) == SCAN_BLOCKED);
    ck_assert_str_eq(scene.scan.after, before.after);
    listing_release(&scene.listing);
}
END_TEST

START_TEST(a_scan_jumps_over_what_cannot_matter)
{
    static const struct {
        const char *folder;
        uint64_t after;
        const char *next;
    } rows[] = {{"another/", 1, "another0"},
                {"initial/00000/", 1, OWN},
                {OWN, 100, "initial0"},
                {"initial/00002/", 1, "initial0"}};
    struct scene scene;
    begin(&scene);
    add_deleted(&scene, rows[_i].folder, rows[_i].after, 2);
    ck_assert(take(&scene) == SCAN_GOES_ON && scene.scan.idx == 100);
    ck_assert_str_eq(scene.scan.after, rows[_i].next);
    listing_release(&scene.listing);
}
END_TEST

START_TEST(any_version_of_another_generation_blocks)
{
    struct scene scene;
    begin(&scene);
    add_deleted(&scene, "20261230-052737-ffffff/00007/", 500, MARKED_MS + 9000);
    ck_assert(take(&scene) == SCAN_BLOCKED);
    listing_release(&scene.listing);
}
END_TEST

START_TEST(a_page_that_broke_off_keeps_only_whole_keys)
{
    struct scene scene;
    begin(&scene);
    add_deleted(&scene, OWN, 2, 2);
    ck_assert(!version_page_cut(&scene.page));
    add_deleted(&scene, OWN, 1, MARKED_MS + 9000);
    ck_assert(version_page_cut(&scene.page) && take(&scene) == SCAN_GOES_ON);
    ck_assert_str_eq(scene.scan.after, scene.key);
    listing_release(&scene.listing);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_versions");
    tcase_add_test(tcase, a_marker_vouches_for_what_was_deleted_after_it);
    tcase_add_loop_test(tcase, a_scan_jumps_over_what_cannot_matter, 0, 4);
    tcase_add_test(tcase, any_version_of_another_generation_blocks);
    tcase_add_test(tcase, a_page_that_broke_off_keeps_only_whole_keys);
    return run_case(tcase);
}

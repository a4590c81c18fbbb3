/* Tests the scan of a versioned object storage that holds the archive, a copy of the logs. The scan
 * proves that no old version of an object has content that the log's entries up to scan.idx erase.
 * The tests show which versions block the scan or lower its idx, and which keys it skips. Keys are
 * GENERATION/BUCKET/NAME, where a generation is one history of the store and a bucket one of its
 * logs. OWN is the folder of the scanned log. scan.after is the key after which the next page
 * begins.
 *
 * A *marker* records that a listing found all objects clean up to its erased_idx. So it vouches for
 * a version that was stored more than 1000 ms before that listing, and was still current when the
 * marker was written. The storage's times may be 2000 ms too late here. */
#include "archived/core/versions.h"

#include <stdio.h>

#include "tests/unit/run.h"

#define OWN       "initial/00001/"
#define MARKED_MS 100000

/* A scene has markers for the entries 50 and 100, and a scan for the latter. */
struct scene {
    struct listing listing;
    struct version_scan scan;
    struct version_page page;
    char key[VERSION_KEY_SIZE]; /* the key that was added last */
};

static void begin(struct scene *scene)
{
    const struct listed_marker markers[] = {{{.erased_idx = 50}, MARKED_MS / 2},
                                            {{.erased_idx = 100}, MARKED_MS}};
    *scene = (struct scene){.scan.idx = 100};
    buf_append(&scene->listing.markers, markers, sizeof markers);
}

/* Adds two versions to the page: an object with the entry after `after`, stored at time 1, and then
 * its delete marker. */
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

/* "TOP0" skips the folder "TOP/", since '0' follows the slash. An entry erases only earlier ones,
 * so objects that begin at scan.idx or later don't matter. */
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

/* No marker says anything about another generation, which may have the same content. */
START_TEST(any_version_of_another_generation_blocks)
{
    struct scene scene;
    begin(&scene);
    add_deleted(&scene, "20261230-052737-ffffff/00007/", 500, MARKED_MS + 9000);
    ck_assert(take(&scene) == SCAN_BLOCKED);
    listing_release(&scene.listing);
}
END_TEST

/* version_page_cut drops the page's last key, which may have further versions, and returns false if
 * that is the only one. */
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

START_TEST(a_key_that_was_passed_is_not_judged_again)
{
    struct scene scene;
    begin(&scene);
    add_deleted(&scene, OWN, 1, 2);
    memcpy(scene.scan.after, scene.key, sizeof scene.key);
    ck_assert(take(&scene) == SCAN_GOES_ON);
    listing_release(&scene.listing);
}
END_TEST

/* A repeated upload leaves several versions of a key. A marker has seen only the one that was the
 * latest when it was written. */
START_TEST(a_version_lasts_until_the_next_one_of_its_key)
{
    const bool was_replaced_early = _i == 1;
    struct scene scene;
    begin(&scene);
    add_deleted(&scene, OWN, 1, MARKED_MS + 9000);
    version_page_add(&scene.page, scene.key,
                     (struct version){.made_ms = was_replaced_early ? 1 : MARKED_MS + 5000,
                                      .is_deletion = true});
    version_page_add(&scene.page, scene.key,
                     (struct version){.made_ms = MARKED_MS + 7000, .is_deletion = true});
    ck_assert(take(&scene) == (was_replaced_early ? SCAN_BLOCKED : SCAN_GOES_ON));
    listing_release(&scene.listing);
}
END_TEST

START_TEST(what_has_no_entries_never_blocks)
{
    char empty[VERSION_KEY_SIZE] = "20261230-052737-ffffff/00007/";
    const char *const keys[] = {empty, "README", (OWN "clean-000000000032-000000000000")};
    struct scene scene;
    begin(&scene);
    object_name_print(&(struct object_name){.after = 5, .last = 5}, empty + strlen(empty));
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        version_page_add(&scene.page, keys[i], (struct version){0});
        ck_assert(take(&scene) == SCAN_GOES_ON);
        ck_assert_str_eq(scene.scan.after, keys[i]);
    }
    listing_release(&scene.listing);
}
END_TEST

START_TEST(the_versions_of_a_key_are_sorted_from_the_latest_to_the_oldest)
{
    const struct version sorted[] = {{.made_ms = 5, .is_latest = true},
                                     {.made_ms = 5, .is_deletion = true},
                                     {.made_ms = 5},
                                     {.made_ms = 4, .is_deletion = true}};
    for (unsigned first = 0; first < 4; first++) {
        struct version_page page = {.is_last = true};
        uint64_t deletions = 9;
        for (unsigned i = 0; i < 4; i++)
            version_page_add(&page, "a", sorted[(first + i) % 4]);
        version_page_add(&page, "b", sorted[0]);
        ck_assert(version_page_cut(&page) && BUF_COUNT(struct version, &page.versions) == 4);
        for (unsigned i = 0; i < 4; i++) {
            const struct version *version = &BUF_ITEMS(struct version, &page.versions)[i];
            ck_assert(version->made_ms == sorted[i].made_ms && version->is_latest == (i == 0) &&
                      version->is_deletion == sorted[i].is_deletion);
        }
        version_scan_take(&(struct version_scan){0}, &page, &(struct version_rules){.folder = OWN},
                          &deletions);
        ck_assert_uint_eq(deletions, 2);
        version_page_release(&page);
        ck_assert(!page.is_last);
    }
}
END_TEST

START_TEST(a_scan_claims_no_more_than_it_began_with_and_trusts_no_other_key)
{
    struct scene scene;
    begin(&scene);
    scene.scan.idx = 70;
    add_deleted(&scene, OWN, 1, MARKED_MS + 9000);
    ck_assert(take(&scene) == SCAN_GOES_ON && scene.scan.idx == 70);
    version_page_add(&scene.page, scene.key, (struct version){.made_ms = MARKED_MS + 9000});
    add_deleted(&scene, OWN, 2, MARKED_MS + 9000);
    scene.page.versions.len -= sizeof(struct version); /* the storage omits the deletion */
    ck_assert(take(&scene) == SCAN_BLOCKED);
    listing_release(&scene.listing);
}
END_TEST

START_TEST(a_version_that_is_clean_by_its_name_needs_no_marker)
{
    struct scene scene = {.scan.idx = 70, .key = OWN};
    object_name_print(&(struct object_name){.last = 5, .erased_idx = 70}, scene.key + strlen(OWN));
    version_page_add(&scene.page, scene.key, (struct version){0});
    ck_assert(take(&scene) == SCAN_GOES_ON && scene.scan.idx == 70);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_versions");
    tcase_add_test(tcase, a_marker_vouches_for_what_was_deleted_after_it);
    tcase_add_loop_test(tcase, a_scan_jumps_over_what_cannot_matter, 0, 4);
    tcase_add_test(tcase, any_version_of_another_generation_blocks);
    tcase_add_test(tcase, a_page_that_broke_off_keeps_only_whole_keys);
    tcase_add_test(tcase, a_key_that_was_passed_is_not_judged_again);
    tcase_add_loop_test(tcase, a_version_lasts_until_the_next_one_of_its_key, 0, 2);
    tcase_add_test(tcase, what_has_no_entries_never_blocks);
    tcase_add_test(tcase, the_versions_of_a_key_are_sorted_from_the_latest_to_the_oldest);
    tcase_add_test(tcase, a_scan_claims_no_more_than_it_began_with_and_trusts_no_other_key);
    tcase_add_test(tcase, a_version_that_is_clean_by_its_name_needs_no_marker);
    return run_case(tcase);
}

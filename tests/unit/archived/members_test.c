/* Tests the folder that records a cluster's members in the archive, a backup in object storage,
 * with a directory as the storage. A writer merges all lists that it finds with its own, stores the
 * result under a higher number, and removes the older objects. So concurrent or deposed writers
 * lose no member. A reader names the objects that it can't read, and uses the others.
 *
 * A roster is a membership list, and of two entries for a node the higher `version` wins. A
 * generation is a store's folder in the archive. An object is sealed (authenticated) together with
 * its own path. An encryption key's `next` is an old key that is still accepted. */
#include <ftw.h>
#include <stdio.h>

#include "archived/object/object.h"
#include "archived/storage/members.h"
#include "proto/roster_records.h"
#include "tests/unit/run.h"

#define GENERATION GENERATION_INITIAL

static struct config config;
static struct access place;
static struct storage *storage;
static struct members_folder folder;
static char root[256];

/* storage.c refers to this function, but every URL here is a directory. */
struct storage *s3_open(struct access *)
{
    abort();
}

static void set_up(void)
{
    const char *tmp = getenv("TMPDIR");
    (void)snprintf(root, sizeof root, "%s/members-XXXXXX", tmp != NULL ? tmp : "/tmp");
    config.archive.url = mkdtemp(root);
    ck_assert_ptr_nonnull(config.archive.url);
    place = (struct access){.config = &config};
    storage = storage_open(&place);
}

static int remove_path(const char *path, const struct stat *info, int kind, struct FTW *walk)
{
    (void)info, (void)kind, (void)walk;
    return remove(path);
}

static void tear_down(void)
{
    members_folder_release(&folder);
    storage_close(storage);
    ck_assert_int_eq(nftw(root, remove_path, 4, FTW_DEPTH), 0);
}

/* Returns a packed list of two members: node 0, and this node. */
static struct buf record_of(uint32_t node, uint64_t version, const char *address)
{
    struct members members = {.facts = {.generation = GENERATION, .node_count = 1}};
    struct roster_entry entry = {.listed = true, .version = version};
    struct buf record = {0};
    ck_assert(roster_set_address(&entry, span_str(address)));
    roster_take(&members.roster, 0, &(struct roster_entry){.listed = true});
    roster_take(&members.roster, node, &entry);
    members_pack(&members, &record);
    members_release(&members);
    return record;
}

static void write_list(uint32_t node, uint64_t version, const char *address)
{
    struct buf record = record_of(node, version, address);
    ck_assert_int_eq(members_write(storage, buf_span(&record)), ERR_OK);
    buf_release(&record);
}

/* Stores the record as a writer would that has seen no other object, and releases it. */
static void put_record(struct members_name name, const char *sealed_as, struct buf record)
{
    const struct storage_key path = members_key(GENERATION, &name);
    const uint8_t salt[OBJECT_SALT_BYTES] = {1};
    struct buf object = {0};
    members_seal(&object, &place.key, sealed_as != NULL ? sealed_as : path.text,
                 span_of(salt, sizeof salt), buf_span(&record));
    ck_assert_int_eq(storage_put(storage, path.text, buf_span(&object)), ERR_OK);
    buf_release(&object);
    buf_release(&record);
}

/* Reads the folder, asserts that it has `count` objects, and returns the name of the highest. */
static struct members_name read_folder(size_t count)
{
    ck_assert_int_eq(members_read(storage, GENERATION, &folder), ERR_OK);
    ck_assert_uint_eq(BUF_COUNT(struct listed_members, &folder.objects), count);
    return BUF_ITEMS(struct listed_members, &folder.objects)[count - 1].name;
}

static const char *address_of(uint32_t node)
{
    const struct roster_entry *entry = roster_find(&folder.merged.roster, node);
    return entry != NULL ? entry->address : "none";
}

START_TEST(an_unchanged_list_is_not_written_again)
{
    write_list(1, 1, "db1:9190");
    const struct members_name first = read_folder(1);
    write_list(1, 1, "db1:9190");
    ck_assert_uint_eq(read_folder(1).random, first.random);
    write_list(1, 2, "moved:9190");
    ck_assert_uint_eq(read_folder(1).number, first.number + 1);
    ck_assert_str_eq(address_of(1), "moved:9190");
}
END_TEST

START_TEST(a_deposed_leader_drops_no_member)
{
    write_list(1, 2, "moved:9190");
    write_list(2, 1, "db2:9190");
    write_list(1, 1, "db1:9190");
    read_folder(1);
    ck_assert_str_eq(address_of(1), "moved:9190");
    ck_assert_str_eq(address_of(2), "db2:9190");
}
END_TEST

START_TEST(the_objects_of_two_writers_are_merged)
{
    put_record((struct members_name){.number = 1, .random = 1}, NULL, record_of(1, 1, "db1:9190"));
    put_record((struct members_name){.number = 1, .random = 2}, NULL, record_of(2, 1, "db2:9190"));
    read_folder(2);
    ck_assert_uint_eq(roster_size(&folder.merged.roster), 3);
    write_list(2, 1, "db2:9190");
    ck_assert_uint_eq(read_folder(1).number, 2);
    ck_assert_uint_eq(roster_size(&folder.merged.roster), 3);
}
END_TEST

/* The object is of another generation, under an unknown key, or has no record. */
START_TEST(an_unreadable_object_is_named_and_replaced)
{
    static const char *const problems[] = {"another object's name", "key isn't configured",
                                           "this version can't read"};
    write_list(1, 1, "db1:9190");
    put_record((struct members_name){.number = 7, .key_id = _i == 1},
               _i == 0 ? "20270101-000000-abcdef/members/name" : NULL,
               _i == 2 ? (struct buf){0} : record_of(2, 1, "db2:9190"));
    read_folder(2);
    ck_assert_ptr_nonnull(strstr(folder.problem, problems[_i]));
    ck_assert_str_eq(address_of(1), "db1:9190");
    ck_assert_str_eq(address_of(2), "none");
    write_list(1, 1, "db1:9190");
    ck_assert_uint_eq(read_folder(1).number, 8);
    ck_assert_str_eq(folder.problem, "");
}
END_TEST

START_TEST(a_new_key_replaces_the_object)
{
    struct archive_key old;
    ck_assert(archive_key_parse(span_str("an old key of thirty-two characters and more"), &old));
    place.key = old;
    write_list(1, 1, "db1:9190");
    ck_assert(
        archive_key_parse(span_str("a new key of thirty-two characters and more"), &place.key));
    place.key.next = &old;
    write_list(1, 1, "db1:9190");
    place.key.next = NULL;
    ck_assert_uint_eq(read_folder(1).key_id, place.key.id);
    ck_assert_str_eq(address_of(1), "db1:9190");
}
END_TEST

/* A record begins with a MessagePack fixarray, whose byte counts the fields. */
START_TEST(fields_of_a_later_version_are_skipped)
{
    struct buf record = record_of(1, 1, "db1:9190");
    record.ptr[0]++;
    buf_append(&record, "\x2a", 1);
    put_record((struct members_name){.number = 1}, NULL, record);
    read_folder(1);
    ck_assert_str_eq(folder.problem, "");
    ck_assert_str_eq(address_of(1), "db1:9190");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_members");
    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_add_test(tcase, an_unchanged_list_is_not_written_again);
    tcase_add_test(tcase, a_deposed_leader_drops_no_member);
    tcase_add_test(tcase, the_objects_of_two_writers_are_merged);
    tcase_add_loop_test(tcase, an_unreadable_object_is_named_and_replaced, 0, 3);
    tcase_add_test(tcase, a_new_key_replaces_the_object);
    tcase_add_test(tcase, fields_of_a_later_version_are_skipped);
    return run_case(tcase);
}

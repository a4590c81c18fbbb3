/* Tests that a directory, as the storage of the archive (a copy of the logs in immutable objects),
 * keeps acknowledged puts and removals through a power cut, and that its listings are safe. This
 * program replaces fsync and fdatasync, and notes what they make durable: a file's length, or a
 * folder's names. A power cut may keep any other change, or lose it. */
#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "archived/storage/storage.h"
#include "common/layout.h"
#include "tests/unit/run.h"

#define FOLDER    "initial/00000/"
#define KEY       FOLDER "object"
#define CONTENT   "entries"
#define NOTES_MAX 64U

/* A durable fact: a name in a folder and its inode, or, if the name is empty, a file's length. */
struct note {
    ino_t inode;
    char name[256];
    uint64_t value;
};

static struct config config;
static struct access place = {.config = &config};
static char root[256];
static struct note notes[NOTES_MAX];
static unsigned note_count;
static unsigned syncs, failing_sync; /* counted from 1; 0: none fails */
static struct storage *lister;       /* if set, it lists during each fdatasync */

/* Returns the durable value for this inode and name, or 0 if there is none. */
static uint64_t durable(ino_t inode, const char *name)
{
    for (unsigned i = 0; i < note_count; i++) {
        if (notes[i].inode == inode && strcmp(notes[i].name, name) == 0)
            return notes[i].value;
    }
    return 0;
}

static void add_note(ino_t inode, const char *name, uint64_t value)
{
    ck_assert_uint_lt(note_count, NOTES_MAX);
    notes[note_count] = (struct note){.inode = inode, .value = value};
    (void)snprintf(notes[note_count++].name, sizeof notes->name, "%s", name);
}

/* Returns the object's length after a power cut that loses all that isn't durable, or 0 if the
 * object is then missing. */
static uint64_t length_after_cut(void)
{
    struct stat info;
    ck_assert_int_eq(stat(root, &info), 0);
    return durable(durable(durable(durable(info.st_ino, "initial"), "00000"), "object"), "");
}

/* Asserts that the object is intact after a power cut that keeps its name, but only the durable
 * part of its content. */
static void check_not_torn(void)
{
    struct stat info;
    if (stat(layout_path(root, KEY).text, &info) == 0)
        ck_assert_uint_eq(durable(info.st_ino, ""), strlen(CONTENT));
}

int fsync(int fd)
{
    struct stat info;
    char path[32];
    check_not_torn();
    errno = EIO;
    if (++syncs == failing_sync || fstat(fd, &info) != 0)
        return -1;
    for (unsigned i = note_count; i-- > 0;) {
        if (notes[i].inode == info.st_ino)
            notes[i] = notes[--note_count];
    }
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    DIR *dir = opendir(path);
    if (dir == NULL) {
        add_note(info.st_ino, "", (uint64_t)info.st_size);
        return 0;
    }
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;) {
        struct stat child;
        if (stat(layout_path(path, entry->d_name).text, &child) == 0)
            add_note(info.st_ino, entry->d_name, child.st_ino);
    }
    return closedir(dir);
}

static bool ignore_item(void *ctx, const struct storage_item *item)
{
    (void)ctx, (void)item;
    return true;
}

int fdatasync(int fildes)
{
    if (lister != NULL)
        ck_assert_int_eq(lister->ops->list(lister, FOLDER, ignore_item, NULL), ERR_OK);
    return fsync(fildes);
}

static struct storage *open_empty(void)
{
    const char *base = getenv("TMPDIR");
    (void)snprintf(root, sizeof root, "%s/directory-XXXXXX", base != NULL ? base : "/tmp");
    ck_assert_ptr_nonnull(mkdtemp(root));
    config.archive.url = root;
    place.device = 0;
    note_count = syncs = failing_sync = 0;
    return directory_open(&place);
}

/* Each sync of a put and a removal fails in one run, and the request is then repeated. */
START_TEST(what_is_acknowledged_outlasts_a_power_cut)
{
    struct storage *storage = open_empty();
    failing_sync = (unsigned)_i;
    const struct storage_ops *ops = storage->ops;

    if (ops->put(storage, KEY, span_str(CONTENT)) != ERR_OK)
        ck_assert_int_eq(ops->put(storage, KEY, span_str(CONTENT)), ERR_OK);
    check_not_torn();
    ck_assert_uint_eq(length_after_cut(), strlen(CONTENT));

    if (ops->remove(storage, KEY) != ERR_OK)
        ck_assert_int_eq(ops->remove(storage, KEY), ERR_OK);
    ck_assert_uint_eq(length_after_cut(), 0);
    ck_assert_uint_ge(syncs, failing_sync);

    ops->close(storage);
    ck_assert_int_eq(rmdir(root), 0);
}
END_TEST

/* A *part* is the temporary file of a put that is under way. Each `access` stands for a process. A
 * lister that `writes` removes another process's part as a leftover, so that this put must be
 * repeated (ERR_AGAIN). */
START_TEST(a_listing_removes_the_parts_of_other_processes_only)
{
    struct access other = {.config = &config};
    struct storage *storage = open_empty();
    lister = directory_open(&other);
    lister->writes = true;
    ck_assert_int_eq(storage->ops->put(storage, KEY, span_str(CONTENT)), ERR_AGAIN);
    lister->access = &place;
    ck_assert_int_eq(storage->ops->put(storage, KEY, span_str(CONTENT)), ERR_OK);
    ck_assert_ptr_null(place.parts);

    ck_assert_int_eq(storage->ops->remove(storage, KEY), ERR_OK);
    storage->ops->close(storage);
    lister->ops->close(lister);
    lister = NULL;
    ck_assert_int_eq(rmdir(root), 0);
}
END_TEST

/* A restore that missed the newest object would end early, and not know it. A dangling link counts
 * as a file that has just been removed. A link to itself can't be examined, and must fail the
 * listing. */
START_TEST(a_listing_fails_rather_than_omit_an_object)
{
    struct storage *storage = open_empty();
    const struct layout_path path = layout_path(root, "object");
    const bool is_missing = _i == 0;
    ck_assert_int_eq(symlink(is_missing ? "nothing" : "object", path.text), 0);
    ck_assert_int_eq(storage->ops->list(storage, "", ignore_item, NULL),
                     is_missing ? ERR_OK : ERR_IO);
    storage->ops->close(storage);
    ck_assert(unlink(path.text) == 0 && rmdir(root) == 0);
}
END_TEST

/* The directory is missing, or is an empty mount point, or has come back under another device
 * number, or was emptied. A file in a mount point may be an operator's reminder. */
static const struct {
    bool exists, has_moved;
    const char *folder, *error;
} mounts[] = {
    {false, false, NULL, "Mount its disk, or create it"},
    {true, true, NULL, "on another file system"},
    {true, true, ".hidden", "on another file system"},
    {true, true, "lost+found", NULL},
    {true, false, NULL, NULL},
};

START_TEST(nothing_is_stored_or_gone_while_the_disk_is_not_mounted)
{
    struct storage *storage = open_empty();
    const struct storage_ops *ops = storage->ops;
    const char *folder = mounts[_i].folder;
    const char *error = mounts[_i].error;
    const struct layout_path reminder = layout_path(root, "NOT_MOUNTED");
    struct buf content = {0};
    place.device = directory_device(&place) + mounts[_i].has_moved;
    ck_assert(mounts[_i].exists ? mknod(reminder.text, 0600, 0) == 0 : rmdir(root) == 0);
    ck_assert(folder == NULL || mkdir(layout_path(root, folder).text, 0700) == 0);

    const enum err expected = error != NULL ? ERR_IO : ERR_OK;
    ck_assert_int_eq(ops->list(storage, "", ignore_item, NULL), expected);
    ck_assert_int_eq(ops->list(storage, FOLDER, ignore_item, NULL), expected);
    ck_assert_int_eq(ops->get(storage, KEY, 100, &content), error != NULL ? ERR_IO : ERR_NOTFOUND);
    ck_assert_int_eq(ops->put(storage, KEY, span_str(CONTENT)), expected);
    ck_assert_int_eq(ops->remove(storage, KEY), expected);
    ck_assert(error == NULL || strstr(storage->error, error) != NULL);

    ops->close(storage);
    buf_release(&content);
    ck_assert(folder == NULL || rmdir(layout_path(root, folder).text) == 0);
    ck_assert(!mounts[_i].exists || (unlink(reminder.text) == 0 && rmdir(root) == 0));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("archive_directory");
    tcase_add_loop_test(tcase, what_is_acknowledged_outlasts_a_power_cut, 0, 6);
    tcase_add_test(tcase, a_listing_removes_the_parts_of_other_processes_only);
    tcase_add_loop_test(tcase, a_listing_fails_rather_than_omit_an_object, 0, 2);
    tcase_add_loop_test(tcase, nothing_is_stored_or_gone_while_the_disk_is_not_mounted, 0,
                        sizeof mounts / sizeof *mounts);
    return run_case(tcase);
}

/* The file with the operator's key. */
#include "common/operator_key.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/buf.h"
#include "common/hex.h"

#define KEY_FILE     "operator.key"
#define NEW_KEY_FILE "operator.key.new"

static bool write_file(int dir, const char *name, int flags, struct span text)
{
    const int fd = openat(dir, name, flags | O_WRONLY | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0)
        return false;
    const bool is_written =
        fchmod(fd, 0600) == 0 && write(fd, text.ptr, text.len) == (ssize_t)text.len;
    close(fd);
    return is_written;
}

/* A new file keeps the key from whoever has the old one open. A full disk has no space for it, so
 * the old file is then overwritten. The old key must not outlast a failure of both. */
static bool store_key(int dir, struct span text)
{
    (void)unlinkat(dir, NEW_KEY_FILE, 0);
    if (write_file(dir, NEW_KEY_FILE, O_CREAT | O_EXCL, text) &&
        renameat(dir, NEW_KEY_FILE, dir, KEY_FILE) == 0)
        return true;
    const int error = errno;
    (void)unlinkat(dir, NEW_KEY_FILE, 0);
    if (write_file(dir, KEY_FILE, 0, text))
        return true;
    (void)unlinkat(dir, KEY_FILE, 0);
    errno = error;
    return false;
}

bool operator_key_make(const char *run_dir)
{
    uint8_t random[OPERATOR_KEY_LEN / 2];
    struct buf text = {0};
    const int dir = open(run_dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (dir < 0)
        return false;
    ASSERT(getrandom(random, sizeof random, 0) == sizeof random);
    hex_append(&text, span_of(random, sizeof random));
    bool made = store_key(dir, buf_span(&text));
    close(dir);
    explicit_bzero(text.ptr, text.len);
    explicit_bzero(random, sizeof random);
    buf_release(&text);
    return made;
}

bool operator_key_read(const char *run_dir, char ret_key[static OPERATOR_KEY_LEN + 1])
{
    char key[OPERATOR_KEY_LEN + 1] = {0};
    char *path;
    ASSERT(asprintf(&path, "%s/" KEY_FILE, run_dir) >= 0);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    free(path);
    if (fd < 0)
        return false;
    bool is_whole = read(fd, key, sizeof key) == OPERATOR_KEY_LEN;
    close(fd);
    if (is_whole)
        memcpy(ret_key, key, sizeof key);
    return is_whole;
}

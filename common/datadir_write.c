/* Writes small files durably, with blocking system calls. */
#include "common/datadir_write.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/assert.h"

static enum err fail(struct buf *error, const char *path, const char *what);

enum err datadir_write_file(const char *dir, const char *name, struct span content,
                            struct buf *error)
{
    char *path;
    char *temporary;
    ASSERT(asprintf(&path, "%s/%s", dir, name) >= 0);
    ASSERT(asprintf(&temporary, "%s/%s.new", dir, name) >= 0);
    enum err err = ERR_OK;
    int fd = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (fd < 0 || !datadir_write_all(fd, content) || fsync(fd) != 0)
        err = fail(error, temporary, "write");
    if (fd >= 0)
        close(fd);
    if (err == ERR_OK && rename(temporary, path) != 0)
        err = fail(error, path, "rename");
    if (err == ERR_OK)
        err = datadir_sync_dir(dir, error);
    free(temporary);
    free(path);
    return err;
}

enum err datadir_sync_dir(const char *path, struct buf *error)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return fail(error, path, "open");
    enum err err = fsync(fd) == 0 ? ERR_OK : fail(error, path, "fsync");
    close(fd);
    return err;
}

bool datadir_write_all(int fd, struct span bytes)
{
    for (size_t done = 0; done < bytes.len;) {
        const ssize_t len = write(fd, bytes.ptr + done, bytes.len - done);
        if (len <= 0)
            return false;
        done += (size_t)len;
    }
    return true;
}

static enum err fail(struct buf *error, const char *path, const char *what)
{
    buf_printf(error, "%s: %s: %s\n", path, what, strerror(errno));
    return ERR_IO;
}

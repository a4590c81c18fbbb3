/* Reads the users file. It must be regular, of bounded size, and not open to other users, and all
 * of that is checked on the open descriptor. A file whose size changes during the read is refused
 * as being written. The text has passwords, so its buffer is wiped. */
#include "netd/clients/users_file.h"

#include <errno.h>
#include <unistd.h>
#include <xxhash.h>

#include "common/secret_file.h"

static bool read_text(int fd, struct stat *ret_status, struct buf *text, struct buf *error);

enum err users_file_read(const struct config *config, struct opener *opener,
                         const struct acts *acts, struct stat *status, struct users_file *ret_file,
                         struct buf *error)
{
    int fd = opener_open(opener, OPENER_USERS, config->network.users_file);
    if (fd < 0) {
        enum err err = opener_error_passes(errno) ? ERR_AGAIN : ERR_CONFIG;
        buf_printf(error, "%s", strerror(errno));
        return err;
    }
    struct buf text = {0};
    struct users *users = NULL;
    if (read_text(fd, status, &text, error))
        users = users_parse(buf_span(&text), acts, config->network.password, error);
    close(fd);
    if (users != NULL)
        *ret_file = (struct users_file){.users = users, .hash = XXH3_64bits(text.ptr, text.len)};
    secret_release(&text);
    return users != NULL ? ERR_OK : ERR_CONFIG;
}

/* The file's mode may let the group read, but not write, and must give others nothing (the mask
 * 027). network.password_file has the same rule. */
static bool read_text(int fd, struct stat *ret_status, struct buf *text, struct buf *error)
{
    if (fstat(fd, ret_status) != 0) {
        buf_printf(error, "%s", strerror(errno));
    } else if (!S_ISREG(ret_status->st_mode)) {
        buf_printf(error, "not a regular file");
    } else if ((ret_status->st_mode & 027) != 0) {
        buf_printf(error, "others may use it (chmod 600), its mode is %03o",
                   ret_status->st_mode & 0777u);
    } else if (ret_status->st_size > USERS_BYTES_MAX) {
        buf_printf(error, "more than %u bytes", USERS_BYTES_MAX);
    } else {
        size_t size = (size_t)ret_status->st_size;
        ssize_t len = read(fd, buf_reserve(text, size + 1), size + 1);
        text->len = len > 0 ? (size_t)len : 0;
        if (len < 0)
            buf_printf(error, "%s", strerror(errno));
        else if (text->len != size)
            buf_printf(error, "it is being written");
    }
    return error->len == 0;
}

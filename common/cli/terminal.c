/* Asks the kernel for a terminal's size. */
#include "common/cli/terminal.h"

#include <sys/ioctl.h>
#include <unistd.h>

#define COLUMNS_USUAL 80u

unsigned terminal_columns(int fd)
{
    struct winsize size;
    if (!isatty(fd))
        return 0;
    /* A serial line doesn't tell. */
    return ioctl(fd, TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col : COLUMNS_USUAL;
}

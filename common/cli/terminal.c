/* Tells how wide a terminal is: 0 if the descriptor is no terminal, and 80 columns if it doesn't
 * say. */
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

/* Queries the terminal that a command prints to. */
#pragma once

/* Returns the terminal's width, 80 if it reports none, or 0 if `fd` isn't a terminal. */
unsigned terminal_columns(int fd);

/* What is known of the terminal that an operator's command prints to. */
#pragma once

/* How wide it is; 0: this isn't a terminal. */
unsigned terminal_columns(int fd);

/* A table for people: columns as wide as their widest cell. */
#pragma once

#include "common/buf.h"

#define TABLE_COLUMNS_MAX 16
#define TABLE_CELL_LEN    384 /* the longest name of a host, or all replicas of a bucket */

struct table {
    unsigned columns;
    const char *const *titles;
    unsigned left;   /* a bit for each column that is aligned to the left: texts */
    unsigned hidden; /* and for each that isn't shown */
    /* Columns that a narrow terminal shows below the others, the least needed one first. */
    const uint8_t *spare;
    unsigned spare_count;
    struct buf cells;
    struct buf texts; /* a char * for each cell: what table_put has given it, or NULL */
};

/* titles: borrowed. */
void table_init(struct table *table, const char *const *titles, unsigned columns, unsigned left);
void table_release(struct table *table);
/* A further row, each cell "-"; valid until the next call. */
char (*table_row(struct table *table))[TABLE_CELL_LEN];
/* A text of any length for a cell of the last row; it is copied. */
void table_put(struct table *table, unsigned column, const char *text);
/* width: of the terminal; 0: no bound. Columns that have no room follow in a table of their own,
 * behind the first column again, whose title then says "(more)". Texts that have none go on in the
 * next line. */
void table_print(const struct table *table, unsigned width, struct buf *out);

/* "1.2s", "3m04s", "5h06m", "7d08h"; "12.3 MiB". */
void table_duration(char cell[TABLE_CELL_LEN], long long ms);
void table_bytes(char cell[TABLE_CELL_LEN], long long bytes);

/* Collects rows of text cells, and prints them as aligned columns.
 *
 * If the table is wider than the terminal, the gaps narrow first. Then the columns that the caller
 * has named as spare move into a further table below, which repeats the first column. Last, the
 * widest left-aligned columns wrap. No cell is cut off. */
#include "common/cli/table.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"

/* A wrapped column is at least this wide. */
#define WRAPPED_LEN_MIN 8

struct layout {
    int widths[TABLE_COLUMNS_MAX];
    unsigned hidden; /* one bit for each column that is left out */
    int gap;
};

static unsigned print_some(const struct table *table, unsigned width, struct buf *out);
static void fit(const struct table *table, int width, struct layout *layout);
static void print_row(const struct table *table, const char *const cells[],
                      const struct layout *layout, struct buf *out);
static int line_len(const char *text, int width);

void table_init(struct table *table, const char *const *titles, unsigned columns, unsigned left)
{
    ASSERT(columns > 0 && columns <= TABLE_COLUMNS_MAX);
    *table = (struct table){.columns = columns, .titles = titles, .left = left};
}

void table_release(struct table *table)
{
    char **texts = (char **)(void *)table->texts.ptr;
    for (size_t i = 0; i < table->texts.len / sizeof *texts; i++)
        free(texts[i]);
    buf_release(&table->texts);
    buf_release(&table->cells);
}

char (*table_row(struct table *table)) [TABLE_CELL_LEN] {
    char (*row)[TABLE_CELL_LEN] = (void *)buf_extend(&table->cells, table->columns * sizeof *row);
    for (unsigned i = 0; i < table->columns; i++)
        snprintf(row[i], sizeof row[i], "-");
    buf_append_zeros(&table->texts, table->columns * sizeof(char *));
    return row;
}

void table_put(struct table *table, unsigned column, const char *text)
{
    char **row = (char **)(void *)(table->texts.ptr + table->texts.len) - table->columns;
    ASSERT(row[column] == NULL);
    row[column] = strdup(text);
    ASSERT(row[column] != NULL);
}

static const char *cell_text(const struct table *table, size_t row, unsigned column)
{
    size_t cell = row * table->columns + column;
    char *const *texts = (char *const *)(const void *)table->texts.ptr;
    return texts[cell] != NULL ? texts[cell] : (char *)table->cells.ptr + cell * TABLE_CELL_LEN;
}

void table_print(const struct table *table, unsigned width, struct buf *out)
{
    unsigned left_out = print_some(table, width, out);
    char first[TABLE_CELL_LEN];
    const char *titles[TABLE_COLUMNS_MAX];
    memcpy((void *)titles, (const void *)table->titles, table->columns * sizeof *titles);
    snprintf(first, sizeof first, "%s (more)", titles[0]);
    titles[0] = first;
    struct table further = *table;
    further.titles = titles;
    while (left_out != 0) {
        buf_printf(out, "\n");
        further.hidden = ~(left_out | 1u);
        left_out = print_some(&further, width, out);
    }
}

/* Returns the columns that had no room. */
static unsigned print_some(const struct table *table, unsigned width, struct buf *out)
{
    struct layout layout = {.hidden = table->hidden, .gap = 2};
    const char *cells[TABLE_COLUMNS_MAX];
    size_t rows = table->cells.len / (table->columns * (size_t)TABLE_CELL_LEN);
    for (unsigned c = 0; c < table->columns; c++) {
        layout.widths[c] = (int)strlen(table->titles[c]);
        for (size_t r = 0; r < rows; r++) {
            int len = (int)strlen(cell_text(table, r, c));
            layout.widths[c] = len > layout.widths[c] ? len : layout.widths[c];
        }
    }
    if (width > 0)
        fit(table, (int)width, &layout);
    print_row(table, table->titles, &layout, out);
    for (size_t r = 0; r < rows; r++) {
        for (unsigned c = 0; c < table->columns; c++)
            cells[c] = cell_text(table, r, c);
        print_row(table, cells, &layout, out);
    }
    return layout.hidden & ~table->hidden;
}

/* Returns by how much the table exceeds this width. */
static int excess(const struct table *table, const struct layout *layout, int width)
{
    int sum = -layout->gap;
    for (unsigned c = 0; c < table->columns; c++)
        sum += (layout->hidden & 1u << c) == 0 ? layout->widths[c] + layout->gap : 0;
    return sum - width;
}

/* The first column names its row, and is never narrowed. */
static void fit(const struct table *table, int width, struct layout *layout)
{
    if (excess(table, layout, width) > 0)
        layout->gap = 1;
    for (unsigned i = 0; i < table->spare_count && excess(table, layout, width) > 0; i++) {
        unsigned shown = ~layout->hidden & ((1u << table->columns) - 1);
        if (__builtin_popcount(shown) > 2)
            layout->hidden |= 1u << table->spare[i];
    }
    while (excess(table, layout, width) > 0) {
        int *widest = NULL;
        for (unsigned c = 1; c < table->columns; c++) {
            if ((table->left & ~layout->hidden & 1u << c) != 0 &&
                layout->widths[c] > (widest != NULL ? *widest : WRAPPED_LEN_MIN))
                widest = &layout->widths[c];
        }
        if (widest == NULL)
            return;
        (*widest)--;
    }
}

static void print_row(const struct table *table, const char *const cells[],
                      const struct layout *layout, struct buf *out)
{
    const char *rests[TABLE_COLUMNS_MAX];
    memcpy((void *)rests, (const void *)cells, table->columns * sizeof *rests);
    for (bool more = true; more;) {
        int blanks = -layout->gap; /* are printed when a text follows: no trailing spaces */
        more = false;
        for (unsigned c = 0; c < table->columns; c++) {
            if ((layout->hidden & 1u << c) != 0)
                continue;
            bool left = (table->left & 1u << c) != 0;
            int len = line_len(rests[c], layout->widths[c]), padding = layout->widths[c] - len;
            blanks += layout->gap + (left ? 0 : padding);
            if (len > 0)
                buf_printf(out, "%*s%.*s", blanks, "", len, rests[c]);
            blanks = (len > 0 ? 0 : blanks) + (left ? padding : 0);
            rests[c] += len + (rests[c][len] == ' ');
            more |= *rests[c] != '\0';
        }
        buf_printf(out, "\n");
    }
}

/* Returns how many bytes of the text go into this line. It breaks after a comma, or else at a
 * space, or else between two characters. */
static int line_len(const char *text, int width)
{
    int len = (int)strnlen(text, (size_t)width + 1);
    if (len <= width)
        return len;
    const char *comma = memrchr(text, ',', (size_t)width);
    const char *space = memrchr(text + 1, ' ', (size_t)width);
    if (comma != NULL || space != NULL)
        return (int)(comma != NULL ? comma + 1 - text : space - text);
    len = width;
    while (len > 1 && ((uint8_t)text[len] & 0xc0) == 0x80)
        len--;
    return len;
}

void table_duration(char cell[TABLE_CELL_LEN], long long ms)
{
    long long s = ms / 1000;
    if (s < 60)
        snprintf(cell, TABLE_CELL_LEN, "%lld.%llds", s, ms % 1000 / 100);
    else if (s < 3600)
        snprintf(cell, TABLE_CELL_LEN, "%lldm%02llds", s / 60, s % 60);
    else if (s < 86400)
        snprintf(cell, TABLE_CELL_LEN, "%lldh%02lldm", s / 3600, s / 60 % 60);
    else
        snprintf(cell, TABLE_CELL_LEN, "%lldd%02lldh", s / 86400, s / 3600 % 24);
}

void table_bytes(char cell[TABLE_CELL_LEN], long long bytes)
{
    if (bytes < 10ll << 30)
        snprintf(cell, TABLE_CELL_LEN, "%.1f MiB", (double)bytes / (1 << 20));
    else
        snprintf(cell, TABLE_CELL_LEN, "%.1f GiB", (double)bytes / (1 << 30));
}

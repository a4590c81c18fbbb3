/* The configuration as a table: each key's value, its default, and who gave the value. */
#include "supervisor/operator/config_show.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/cli/table.h"
#include "common/cli/terminal.h"
#include "common/json_line.h"
#include "supervisor/node/allowance.h"

enum { KEY, VALUE, DEFAULT, FROM, COLUMNS };

static void fill(struct table *table, unsigned column, const char *text)
{
    table_put(table, column, text[0] != '\0' ? text : "\"\"");
}

static json_t *json_of(const struct config_shown *key)
{
    return json_pack("{s:s, s:o, s:o, s:o?}", "key", key->name, "value",
                     json_line_bytes(span_str(key->value)), "default",
                     json_line_bytes(span_str(key->default_text)), "from",
                     key->where != NULL ? json_line_bytes(span_str(key->where)) : NULL);
}

int config_show_run(const struct options *options)
{
    static const char *const titles[COLUMNS] = {"KEY", "VALUE", "DEFAULT", "FROM"};
    static const uint8_t spare[] = {DEFAULT};
    struct config config;
    struct config_shown key;
    struct table table;
    struct buf out = {0};
    bool json = options_get(options, "json") != NULL;
    if (options_load_own(options, &config) != ERR_OK) {
        config_release(&config);
        return EXIT_FAILURE;
    }
    /* As a node would size them if it started here. Only a start warns. */
    allowance_fit_threads(&config, resources_open_files());
    (void)allowance_fit_caches(&config, resources_memory().total_bytes,
                               &(struct log){.level = LOG_ERROR});
    table_init(&table, titles, COLUMNS, (1u << COLUMNS) - 1);
    table.spare = spare;
    table.spare_count = sizeof spare;
    for (unsigned i = 0; config_show(&config, i, &key); i++) {
        bool is_wanted = key.where != NULL || options_get(options, "changed") == NULL;
        if (is_wanted && json) {
            json_line_append(&out, json_of(&key));
        } else if (is_wanted) {
            table_row(&table);
            fill(&table, KEY, key.name);
            fill(&table, VALUE, key.value);
            fill(&table, DEFAULT, key.default_text);
            fill(&table, FROM, key.where != NULL ? key.where : "-");
        }
        config_shown_release(&key);
    }
    if (!json)
        table_print(&table, terminal_columns(STDOUT_FILENO), &out);
    fwrite(out.ptr, 1, out.len, stdout);
    buf_release(&out);
    table_release(&table);
    config_release(&config);
    return EXIT_SUCCESS;
}

/* What `sierradb --help` and `sierradb COMMAND --help` print, from the table of commands.def. */
#include "supervisor/operator/help.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/cli/terminal.h"
#include "common/cli/text.h"
#include "common/config.h"

#define LINE_COLUMNS   100u
#define USAGE_COLUMNS  40u
#define OPTION_COLUMNS 34u
#define ENTRY_COLUMNS  13u
#define CALL_COLUMNS   9u
/* The least room for what a key means. */
#define MEANING_COLUMNS 40u

static const char configuration[] =
    "Every configuration key can also be set in the environment: segment.size_bytes as "
    "SIERRADB_SEGMENT_SIZE_BYTES. The command line overrides the environment, which overrides the "
    "file.";
static const char life[] =
    "A node stops on SIGTERM or SIGINT: it transfers leadership of its "
    "buckets to other nodes if there are any, completes the requests in "
    "flight, syncs, and exits with status 0. A second signal kills the "
    "remaining processes immediately. SIGUSR2 checks the settings and the installed programs, "
    "and restarts it in place with them, as after a crash, while its client ports stay open. "
    "SIGHUP is ignored. Its log goes to "
    "stderr, one event per line.";
static const char statuses[] = "Exit status: 0 success, or a requested stop; 1 the start or the "
                               "command failed; 2 invalid command line.";

static unsigned line_columns(void)
{
    unsigned columns = terminal_columns(STDOUT_FILENO);
    return columns > 0 && columns < LINE_COLUMNS ? columns : LINE_COLUMNS;
}

/* Prints words from this column on; further lines begin at `indent`. */
static void wrap(const char *text, size_t len, size_t column, size_t indent)
{
    struct buf out = {0};
    text_wrap(&out, span_of(text, len), column, indent, line_columns());
    fwrite(out.ptr, 1, out.len, stdout);
    buf_release(&out);
}

/* How a command is called; what stands in brackets stays in one line. Returns the column behind it,
 * or the last one of a line where it took several. */
static size_t print_call(const char *begin, const struct operator_command *command)
{
    bool several = false;
    size_t column = (size_t)printf("%ssierradb %s", begin, command->name);
    for (const char *rest = command->arguments; *rest != '\0';) {
        size_t len = *rest == '[' ? strcspn(rest, "]") + 1 : strcspn(rest, " ");
        if (column + 1 + len > line_columns()) {
            column = (size_t)printf("\n%*s", (int)CALL_COLUMNS, "") - 1;
            several = true;
        }
        column += (size_t)printf(" %.*s", (int)len, rest);
        rest += len + (rest[len] == ' ');
    }
    return several ? LINE_COLUMNS : column;
}

/* Behind what stands on the left: what it means, on the right. */
static void print_meaning(size_t column, const char *right, size_t indent)
{
    if (column + 2 > indent) {
        printf("\n");
        column = 0;
    }
    printf("%*s", (int)(indent - column), "");
    wrap(right, strlen(right), indent, indent);
}

static void print_row(const char *left, const char *right, size_t indent)
{
    print_meaning((size_t)printf("%s", left), right, indent);
}

static void print_option(const struct command_option *option)
{
    char left[96], letter[8] = "    ";
    if (option->letter != 0)
        snprintf(letter, sizeof letter, "-%c, ", option->letter);
    snprintf(left, sizeof left, "  %s--%s %s", letter, option->name, option->value);
    print_row(left, option->meaning, OPTION_COLUMNS);
}

static void print_general(void)
{
    static const char title[] =
        "sierradb " SIERRADB_VERSION ", a distributed event store for any Redis client";
    wrap(title, strlen(title), 0, 0);
    printf("\nUsage:\n");
    print_row("  sierradb [OPTIONS]", "start a node and run until SIGTERM or SIGINT",
              USAGE_COLUMNS);
    for (unsigned i = 0; i < operator_commands_count; i++) {
        const struct operator_command *command = &operator_commands[i];
        print_meaning(print_call("  ", command), command->summary, USAGE_COLUMNS);
    }
    print_row("  sierradb COMMAND --help", "more about a command", USAGE_COLUMNS);
    printf("\nOptions:\n");
    for (unsigned i = 0; i < command_options_count; i++) {
        if (!commands_own(NULL, &command_options[i]))
            print_option(&command_options[i]);
    }
    printf("\n");
    wrap(configuration, strlen(configuration), 0, 0);
    printf("\n");
    wrap(life, strlen(life), 0, 0);
    printf("\n");
    wrap(statuses, strlen(statuses), 0, 0);
}

/* A line of a command's text: a paragraph, or an entry of a list. */
static void print_line(const char *line, size_t len)
{
    const char *tab = memchr(line, '\t', len);
    if (tab == NULL) {
        printf("\n");
        wrap(line, len, 0, 0);
        return;
    }
    int term = (int)(tab - line);
    int width = (int)ENTRY_COLUMNS - 4;
    printf("  %-*.*s  ", width, term, line);
    size_t column = 4 + (size_t)(term > width ? term : width);
    wrap(tab + 1, len - (size_t)term - 1, column, ENTRY_COLUMNS);
}

void help_print(const struct operator_command *command)
{
    if (command == NULL) {
        print_general();
        return;
    }
    print_call("Usage: ", command);
    printf("\n");
    const char *line = command->text;
    while (*line != '\0') {
        size_t len = strcspn(line, "\n");
        print_line(line, len);
        line += len + (line[len] == '\n');
    }
    printf("\nOptions:\n");
    for (unsigned i = 0; i < command_options_count; i++) {
        const struct command_option *option = &command_options[i];
        if (commands_own(command, option) || commands_usual(command, option))
            print_option(option);
    }
}

/* A narrow terminal has the meaning below its key. */
void help_print_config(void)
{
    struct buf text = {0}, out = {0};
    size_t columns = terminal_columns(STDOUT_FILENO);
    config_print_help(&text);
    const uint8_t *meaning = memmem(text.ptr, text.len, "MEANING", strlen("MEANING"));
    size_t left = meaning != NULL ? (size_t)(meaning - text.ptr) : 0;
    bool below = columns < left + MEANING_COLUMNS;
    struct span rest = buf_span(&text);
    while (rest.len > 0) {
        const uint8_t *newline = memchr(rest.ptr, '\n', rest.len);
        size_t len = newline != NULL ? (size_t)(newline - rest.ptr) : rest.len;
        if (columns > 0 && below && len > left) {
            size_t used = left;
            while (used > 0 && rest.ptr[used - 1] == ' ')
                used--;
            buf_printf(&out, "%.*s\n    ", (int)used, (const char *)rest.ptr);
            text_wrap(&out, span_of(rest.ptr + left, len - left), 4, 4, columns);
        } else {
            text_wrap(&out, span_of(rest.ptr, len), 0, left, columns);
        }
        rest = span_of(rest.ptr + len + 1, rest.len - min_u64(len + 1, rest.len));
    }
    fwrite(out.ptr, 1, out.len, stdout);
    buf_release(&text);
    buf_release(&out);
}

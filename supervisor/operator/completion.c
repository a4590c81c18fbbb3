/* Writes the completion functions for bash and zsh. */
#include "supervisor/operator/completion.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "supervisor/operator/commands.h"

static const char bash_head[] =
    "# Completions of sierradb for bash. Made by `sierradb --print bash`.\n"
    "# Names of streams are clients' text: they are compared and quoted, never evaluated.\n"
    "_sierradb_read() { # sets plain to what this word means, without running anything in it\n"
    "    case $1 in\n"
    "        [\\\"\\']*) plain=${1:1} plain=${plain%\"${1:0:1}\"} ;;\n"
    "        *) IFS= read plain <<<\"$1\" ;;\n"
    "    esac\n"
    "}\n"
    "_sierradb_names() { # prints commands, or the streams that begin with $plain\n"
    "    local cursor=0 page end=$((SECONDS + 2))\n"
    "    if [[ $1 == commands ]]; then\n"
    "        timeout 2 sierradb \"${node[@]}\" run COMMAND LIST | tr a-z A-Z\n"
    "        return\n"
    "    fi\n"
    "    while mapfile -t page < <(timeout 2 sierradb \"${node[@]}\" run SCAN \"$cursor\" \\\n"
    "        MATCH \"${plain//[\\\\*?[]/?}*\" COUNT 10000) && [[ ${#page[@]} -gt 0 ]]; do\n"
    "        [[ ${#page[@]} -eq 1 ]] || printf '%s\\n' \"${page[@]:1}\"\n"
    "        cursor=${page[0]}\n"
    "        [[ $cursor != 0 ]] || break\n"
    "        [[ $SECONDS -lt $end ]] || { echo \"$plain...\"; break; }\n"
    "    done\n"
    "} 2>/dev/null\n"
    "_sierradb_offer() {\n"
    "    local typed=$cur plain= before= name quoted i\n"
    "    for ((i = COMP_CWORD - 1; i > 0; i--)); do # for bash, a word also ends at : and =\n"
    "        [[ ${COMP_LINE:0:COMP_POINT} == *\"${COMP_WORDS[i]}$typed\" ]] || break\n"
    "        typed=${COMP_WORDS[i]}$typed\n"
    "    done\n"
    "    [[ $cur == [:=@]* ]] && before=$typed || before=${typed%\"$cur\"}\n"
    "    _sierradb_read \"$typed\"\n"
    "    while IFS= read -r name; do\n"
    "        [[ $name == \"$plain\"* ]] || continue\n"
    "        case $typed in\n"
    "            [\\\"\\']*) [[ $name != *[\\\\\\\"\\'\\$\\`!]* ]] || continue; quoted=$name ;;\n"
    "            *) printf -v quoted %q \"$name\" ;;\n"
    "        esac\n"
    "        [[ $quoted != \"$before\"* ]] || COMPREPLY+=(\"${quoted#\"$before\"}\")\n"
    "    done < <(_sierradb_names \"$1\")\n"
    "}\n"
    "_sierradb() {\n"
    "    local cur=${COMP_WORDS[COMP_CWORD]} prev=${COMP_WORDS[COMP_CWORD - 1]} i plain=\n"
    "    local offered= kind= node=() words=()\n"
    "    for ((i = 1; i < COMP_CWORD; i++)); do\n"
    "        case ${COMP_WORDS[i]} in\n"
    "            -c | --config | -d | --dir)\n"
    "                _sierradb_read \"${COMP_WORDS[i + 1]}\"\n"
    "                node+=(\"${COMP_WORDS[i++]}\" \"${plain/#\\~\\//$HOME/}\") ;;\n";
static const char bash_tail[] =
    "        esac ;;\n"
    "    esac\n"
    "    [[ $kind != commands || ${#words[@]} -le 1 ]] || kind=streams\n"
    "    COMPREPLY=($(compgen -W \"$offered\" -- \"$cur\"))\n"
    "    case $kind in\n"
    "        streams | commands) _sierradb_offer $kind ;;\n"
    "        files)\n"
    "            compopt -o filenames 2>/dev/null\n"
    "            mapfile -t -O ${#COMPREPLY[@]} COMPREPLY < <(compgen -f -- \"$cur\") ;;\n"
    "    esac\n"
    "}\n"
    "complete -F _sierradb sierradb\n";

static const char zsh_head[] =
    "#compdef sierradb\n"
    "# Completions of sierradb for zsh. Made by `sierradb --print zsh`.\n"
    "# Names of streams are clients' text: they are compared and quoted, never evaluated.\n"
    "_sierradb_names() {\n"
    "    local -a names page\n"
    "    local cursor=0 typed=${(Q)PREFIX} end=$((SECONDS + 2))\n"
    "    case $1 in\n"
    "        streams)\n"
    "            while page=(${(f)\"$(timeout 2 sierradb $node run SCAN $cursor \\\n"
    "                MATCH \"${(b)typed}*\" COUNT 10000 2>/dev/null)\"}) && (( $#page )); do\n"
    "                names+=($page[2,-1]) cursor=$page[1]\n"
    "                [[ $cursor != 0 ]] || break\n"
    "                [[ $SECONDS -lt $end ]] || { names+=(\"$typed...\"); break }\n"
    "            done ;;\n"
    "        commands)\n"
    "            names=(${(fU)\"$(timeout 2 sierradb $node run COMMAND LIST 2>/dev/null)\"}) ;;\n"
    "    esac\n"
    "    compadd -a names\n"
    "}\n"
    "_sierradb() {\n"
    "    local context state state_descr line option\n"
    "    local -A opt_args\n"
    "    local -a node commands\n";
static const char zsh_tail[] = "        esac ;;\n"
                               "    esac\n"
                               "}\n"
                               "_sierradb \"$@\"\n";

/* What a command's arguments are, besides words that stand in the table. */
static const char *kind_of(const char *arguments)
{
    return strstr(arguments, "STREAM") != NULL    ? "streams"
           : strstr(arguments, "COMMAND") != NULL ? "commands"
           : strstr(arguments, "FILE") != NULL    ? "files"
           : strstr(arguments, "DIR") != NULL     ? "files"
           : strstr(arguments, "TARGET") != NULL  ? "files"
           : strstr(arguments, "BACKUP") != NULL  ? "files"
                                                  : "";
}

/* Words in small letters outside of brackets: what is to be written as it stands. */
static void print_words(const char *arguments)
{
    int depth = 0;
    const char *gap = "";
    while (*arguments != '\0') {
        size_t len = strcspn(arguments, " |[]");
        if (len > 0 && depth == 0 && islower((unsigned char)*arguments)) {
            printf("%s%.*s", gap, (int)len, arguments);
            gap = " ";
        }
        arguments += len;
        depth += (*arguments == '[') - (*arguments == ']');
        arguments += *arguments != '\0';
    }
}

/* Both names begin with the same word, as `cluster status` and others do. */
static bool are_kin(const struct operator_command *a, const struct operator_command *b)
{
    size_t len = strcspn(a->name, " ");
    return len == strcspn(b->name, " ") && strncmp(a->name, b->name, len) == 0;
}

static bool is_first_of_kin(const struct operator_command *command)
{
    const struct operator_command *first = operator_commands;
    while (!are_kin(first, command))
        first++;
    return first == command;
}

/* All that may follow its first word. */
static void print_second_words(const struct operator_command *command)
{
    for (const struct operator_command *other = command;
         other < operator_commands + operator_commands_count; other++) {
        if (are_kin(command, other))
            printf("%s%s", other == command ? "" : " ", strchr(other->name, ' ') + 1);
    }
}

/* --- bash --- */

static void print_bash_option(const struct command_option *option)
{
    if (option->letter != 0)
        printf("-%c | ", option->letter);
    printf("--%s", option->name);
}

static void print_bash_values(void)
{
    for (unsigned i = 0; i < command_options_count; i++) {
        const struct command_option *option = &command_options[i];
        if (option->value[0] == '\0')
            continue;
        printf("        ");
        print_bash_option(option);
        printf(") offered=\"");
        print_words(option->value);
        printf("\" kind=%s ;;\n", kind_of(option->value));
    }
}

static void print_bash_command(const struct operator_command *command)
{
    printf("            '%s' | '%s '*) kind=%s offered=\"", command->name, command->name,
           kind_of(command->arguments));
    print_words(command->arguments);
    for (unsigned i = 0; i < command_options_count; i++) {
        if (commands_own(command, &command_options[i]) ||
            commands_usual(command, &command_options[i]))
            printf(" --%s", command_options[i].name);
    }
    printf("\" ;;\n");
}

void completion_print_bash(void)
{
    printf("%s            ", bash_head);
    const char *gap = "";
    for (unsigned i = 0; i < command_options_count; i++) {
        if (command_options[i].value[0] == '\0')
            continue;
        printf("%s", gap);
        print_bash_option(&command_options[i]);
        gap = " | ";
    }
    printf(") ((++i)) ;;\n"
           "            -*) ;;\n"
           "            *) words+=(\"${COMP_WORDS[i]}\") ;;\n"
           "        esac\n"
           "    done\n"
           "    case $prev in\n");
    print_bash_values();
    printf("        *) case \"${words[*]}\" in\n"
           "            '') offered=\"");
    for (unsigned i = 0; i < operator_commands_count; i++) {
        const char *name = operator_commands[i].name;
        if (is_first_of_kin(&operator_commands[i]))
            printf("%.*s ", (int)strcspn(name, " "), name);
    }
    for (unsigned i = 0; i < command_options_count; i++) {
        if (!commands_own(NULL, &command_options[i]))
            printf("--%s ", command_options[i].name);
    }
    printf("\" ;;\n");
    for (unsigned i = 0; i < operator_commands_count; i++)
        print_bash_command(&operator_commands[i]);
    for (unsigned i = 0; i < operator_commands_count; i++) {
        const char *name = operator_commands[i].name, *space = strchr(name, ' ');
        if (space == NULL || !is_first_of_kin(&operator_commands[i]))
            continue;
        printf("            '%.*s') offered=\"", (int)(space - name), name);
        print_second_words(&operator_commands[i]);
        printf("\" ;;\n");
    }
    printf("%s", bash_tail);
}

/* --- zsh --- */

/* Between single quotes; colons are marked where they would end the text. */
static void print_quoted(const char *text, bool mark_colons)
{
    for (; *text != '\0'; text++) {
        if (*text == '\'')
            printf("'\\''");
        else
            printf("%s%c", mark_colons && *text == ':' ? "\\" : "", *text);
    }
}

static void print_zsh_option(const struct command_option *option)
{
    printf(" \\\n                ");
    if (option->letter != 0)
        printf("'(-%c --%s)'{-%c,--%s}'[", option->letter, option->name, option->letter,
               option->name);
    else
        printf("'--%s[", option->name);
    print_quoted(option->meaning, false);
    printf("]");
    if (option->value[0] != '\0') {
        bool is_path = kind_of(option->value)[0] != '\0';
        printf(":");
        print_quoted(option->value, true);
        printf(is_path ? ":_files" : ":(");
        if (!is_path) {
            print_words(option->value);
            printf(")");
        }
    }
    printf("'");
}

/* What may follow a command's first word. */
static void print_zsh_command(const struct operator_command *command)
{
    const char *space = strchr(command->name, ' '), *kind = kind_of(command->arguments);
    printf("            %.*s) _arguments", (int)strcspn(command->name, " "), command->name);
    for (unsigned i = 0; i < command_options_count; i++) {
        bool is_taken = commands_usual(command, &command_options[i]);
        for (unsigned k = 0; k < operator_commands_count; k++)
            is_taken |= are_kin(command, &operator_commands[k]) &&
                        commands_own(&operator_commands[k], &command_options[i]);
        if (is_taken)
            print_zsh_option(&command_options[i]);
    }
    if (space != NULL) {
        printf(" \\\n                '1: :(");
        print_second_words(command);
        printf(")'");
    } else if (strcmp(kind, "files") == 0)
        printf(" \\\n                '*: :_files'");
    else if (strcmp(kind, "commands") == 0)
        printf(
            " \\\n                '1: : _sierradb_names commands' '*: : _sierradb_names streams'");
    else if (kind[0] != '\0')
        printf(" \\\n                '*: : _sierradb_names %s'", kind);
    else {
        printf(" \\\n                '1: :(");
        print_words(command->arguments);
        printf(")'");
    }
    printf(" ;;\n");
}

void completion_print_zsh(void)
{
    printf("%s    commands=(\n", zsh_head);
    for (unsigned i = 0; i < operator_commands_count; i++) {
        const struct operator_command *command = &operator_commands[i];
        if (!is_first_of_kin(command))
            continue;
        printf("        '%.*s:", (int)strcspn(command->name, " "), command->name);
        print_quoted(command->summary, false);
        printf("'\n");
    }
    printf("    )\n    _arguments -C");
    for (unsigned i = 0; i < command_options_count; i++) {
        if (!commands_own(NULL, &command_options[i]))
            print_zsh_option(&command_options[i]);
    }
    printf(" \\\n                '1: :->command' '*:: :->argument'\n"
           "    for option in -c --config -d --dir; do\n"
           "        [[ -z ${opt_args[$option]} ]] ||\n"
           "            node+=($option ${${(Q)opt_args[$option]}/#\\~\\//$HOME/})\n"
           "    done\n"
           "    case $state in\n"
           "        command) _describe command commands ;;\n"
           "        argument) case $words[1] in\n");
    for (unsigned i = 0; i < operator_commands_count; i++) {
        if (is_first_of_kin(&operator_commands[i]))
            print_zsh_command(&operator_commands[i]);
    }
    printf("%s", zsh_tail);
}

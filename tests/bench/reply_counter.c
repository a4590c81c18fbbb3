/* Counts whole RESP values: see the header. */
#include "tests/bench/reply_counter.h"

#include <string.h>

static void counter_line(struct reply_counter *counter);
static long long number_of(const char *text);
static void counter_end(struct reply_counter *counter);

uint64_t reply_counter_feed(struct reply_counter *counter, const char *bytes, size_t len)
{
    uint64_t before = counter->replies;

    while (len > 0) {
        if (counter->skip > 0) {
            size_t part = counter->skip < len ? (size_t)counter->skip : len;
            counter->skip -= part;
            bytes += part;
            len -= part;
            if (counter->skip == 0)
                counter_end(counter);
            continue;
        }
        /* Lines are short: calls of the C library would cost more than this loop. */
        char byte = *bytes++;
        len--;
        if (counter->line_len < REPLY_LINE_MAX - 1)
            counter->line[counter->line_len++] = byte;
        if (byte == '\n')
            counter_line(counter);
    }
    return counter->replies - before;
}

/* A whole header line: begins a value, or is one. */
static void counter_line(struct reply_counter *counter)
{
    char *line = counter->line;
    line[counter->line_len] = 0;
    counter->line_len = 0;

    if (counter->owed == 0) {
        counter->owed = 1;
        counter->push = line[0] == '>';
        counter->events_before = counter->events;
        if (line[0] == '*')
            counter->length = (uint64_t)number_of(line + 1);
        counter->nulls += line[0] == '_';
        if (line[0] == '-') {
            counter->errors++;
            if (counter->error[0] == 0)
                memcpy(counter->error, line, REPLY_LINE_MAX);
        }
    }
    if (counter->at_position && line[0] == '$')
        return; /* its digits are taken as a line */
    counter->owed--;
    if (counter->at_position)
        counter->position = (uint64_t)number_of(line);
    counter->at_position = line[0] == '+' && line[1] == 'p' && strcmp(line, "+position\r\n") == 0;
    switch (line[0]) {
    case '*':
    case '>':
    case '~':
    case '%': {
        long long count = number_of(line + 1);
        if (count > 0)
            counter->owed += (uint64_t)count * (line[0] == '%' ? 2 : 1);
        break;
    }
    case '$':
    case '=':
    case '!': {
        long long count = number_of(line + 1);
        if (count >= 0)
            counter->skip = (uint64_t)count + 2;
        break;
    }
    case '+':
        if (strncmp(line, "+event_id\r", 10) == 0)
            counter->events++;
        break;
    default:
        break;
    }
    if (counter->skip == 0)
        counter_end(counter);
}

/* Of a length or a count; -1 stands for none. */
static long long number_of(const char *text)
{
    unsigned long long number = 0;
    if (*text == '-')
        return -1;
    for (; *text >= '0' && *text <= '9'; text++)
        number = number * 10 + (unsigned)(*text - '0');
    return (long long)number;
}

static void counter_end(struct reply_counter *counter)
{
    if (counter->owed > 0)
        return;
    if (!counter->push)
        counter->replies++;
    else if (counter->events > counter->events_before)
        counter->messages++;
}

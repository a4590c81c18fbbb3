/* A name is a row of lowercase hexadecimal numbers of fixed width, joined by hyphens, and one table
 * for each kind drives both directions. An object's name begins with its range of log entries, so
 * names sort in the order of the log. The tables address fields by offset, so each field must be a
 * uint64_t. */
#include "archived/core/name.h"

#include <stddef.h>

#define MARKER_PREFIX "clean-"

struct field {
    size_t offset;
    unsigned digits;
};

/* Each table ends with a field that has no digits. */
static const struct field object_fields[] = {
    {offsetof(struct object_name, after), 12},
    {offsetof(struct object_name, last), 12},
    {offsetof(struct object_name, after_chain), 16},
    {offsetof(struct object_name, last_chain), 16},
    {offsetof(struct object_name, number), 10},
    {offsetof(struct object_name, level), 1},
    {offsetof(struct object_name, position), 16},
    {offsetof(struct object_name, erased_idx), 12},
    {offsetof(struct object_name, size), 8},
    {offsetof(struct object_name, key_id), 8},
    {offsetof(struct object_name, hash[0]), 16},
    {offsetof(struct object_name, hash[1]), 16},
    {0, 0},
};
static const struct field marker_fields[] = {
    {offsetof(struct marker_name, erased_idx), 12},
    {offsetof(struct marker_name, listed_ms), 12},
    {0, 0},
};
static const struct field members_fields[] = {
    {offsetof(struct members_name, number), 10},
    {offsetof(struct members_name, key_id), 8},
    {offsetof(struct members_name, random), 16},
    {0, 0},
};
static const char digits[] = "0123456789abcdef";

static void print_fields(const struct field *fields, const void *name, char *text);
static bool parse_fields(const struct field *fields, const char *text, void *name);

void object_name_print(const struct object_name *name, char text[static OBJECT_NAME_SIZE])
{
    print_fields(object_fields, name, text);
}

bool object_name_parse(const char *text, struct object_name *ret_name)
{
    struct object_name name;
    if (!parse_fields(object_fields, text, &name) || name.after > name.last)
        return false;
    *ret_name = name;
    return true;
}

void marker_name_print(const struct marker_name *name, char text[static OBJECT_NAME_SIZE])
{
    print_fields(marker_fields, name, stpcpy(text, MARKER_PREFIX));
}

bool marker_name_parse(const char *text, struct marker_name *ret_name)
{
    return strncmp(text, MARKER_PREFIX, strlen(MARKER_PREFIX)) == 0 &&
           parse_fields(marker_fields, text + strlen(MARKER_PREFIX), ret_name);
}

void members_name_print(const struct members_name *name, char text[static OBJECT_NAME_SIZE])
{
    print_fields(members_fields, name, text);
}

bool members_name_parse(const char *text, struct members_name *ret_name)
{
    return parse_fields(members_fields, text, ret_name);
}

static void print_fields(const struct field *fields, const void *name, char *text)
{
    for (const struct field *field = fields; field->digits > 0; field++) {
        const uint64_t value = load_u64((const uint8_t *)name + field->offset);
        for (unsigned i = field->digits; i-- > 0;)
            *text++ = digits[(value >> (4 * i)) & 15U];
        *text++ = field[1].digits > 0 ? '-' : '\0';
    }
}

static bool parse_fields(const struct field *fields, const char *text, void *name)
{
    for (const struct field *field = fields; field->digits > 0; field++) {
        uint64_t value = 0;
        for (unsigned i = 0; i < field->digits; i++) {
            const char *digit = *text != '\0' ? strchr(digits, *text++) : NULL;
            if (digit == NULL)
                return false;
            value = value << 4U | (uint64_t)(digit - digits);
        }
        if (*text++ != (field[1].digits > 0 ? '-' : '\0'))
            return false;
        store_u64((uint8_t *)name + field->offset, value);
    }
    return true;
}

/* The fixture of the configuration's tests: one configuration with its defaults, and a buffer for
 * the error messages. parse() reads a text into it as if it were the file f.yaml. */
#pragma once

#include "common/config_keys.h"
#include "tests/unit/run.h"

static struct config config;
static struct buf error;

static inline void setup(void)
{
    config_init(&config);
}

static inline void teardown(void)
{
    config_release(&config);
    buf_release(&error);
}

static inline enum err parse(const char *text)
{
    return config_parse(&config, span_str(text), "f.yaml", &error);
}

/* Asserts that the whole error message is this text. */
static inline void check_error(const char *text)
{
    buf_append_zeros(&error, 1);
    ck_assert_str_eq((char *)error.ptr, text);
}

static inline void check_parse_error(const char *text, const char *expected)
{
    ck_assert_int_eq(parse(text), ERR_CONFIG);
    check_error(expected);
}

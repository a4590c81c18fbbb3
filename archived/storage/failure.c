/* A server's words are shown on terminals, and stand between the quotes of a log line. */
#include <stdarg.h>
#include <stdio.h>

#include "archived/storage/storage.h"
#include "common/utf8.h"

enum err storage_fail(struct storage *storage, enum err err, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(storage->error, sizeof storage->error, format, args);
    va_end(args);
    const bool is_text = text_is_utf8(span_str(storage->error));
    const uint8_t *end = (uint8_t *)storage->error + strlen(storage->error);
    for (uint8_t *at = (uint8_t *)storage->error; at < end; at++) {
        if (*at == '"')
            *at = '\'';
        const unsigned hidden = !is_text && *at >= 0x80 ? 1 : utf8_control_len(at, end);
        memset(at, ' ', hidden);
    }
    return err;
}

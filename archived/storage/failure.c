/* Records the error text of a storage. It may quote a server's words, which end up on terminals and
 * between the quotes of a log line. So double quotes become single ones, and control characters
 * become spaces, as do all bytes above ASCII if the text isn't valid UTF-8. */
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

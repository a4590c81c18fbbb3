/* Converts input to UTF-8, because files from Windows may begin with a byte order mark, or be
 * UTF-16. Broken UTF-16 becomes invalid UTF-8, so it doesn't pass unnoticed. The module is pure. */
#pragma once

#include "common/buf.h"
#include "common/utf8.h"

enum encoding { ENCODING_UNKNOWN, ENCODING_UTF8, ENCODING_UTF16_LE, ENCODING_UTF16_BE };

/* Decodes one input that arrives in pieces. A zeroed struct is ready for the first. */
struct decoder {
    enum encoding encoding; /* detected from the first bytes */
    struct buf input;       /* the bytes that aren't converted yet */
};
/* Consumes decoder->input, to which the caller has added bytes, and appends it to *out as UTF-8,
 * without a byte order mark. An incomplete mark or UTF-16 character waits for the next call, unless
 * at_end says that no more input follows. */
void decoder_run(struct decoder *decoder, bool at_end, struct buf *out);
void decoder_release(struct decoder *decoder);

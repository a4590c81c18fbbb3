/* Texts are UTF-8 here. Files from Windows may begin with a byte order mark, or be UTF-16. Pure. */
#pragma once

#include "common/buf.h"
#include "common/utf8.h"

enum encoding { ENCODING_UNKNOWN, ENCODING_UTF8, ENCODING_UTF16_LE, ENCODING_UTF16_BE };

/* An input whose bytes come in pieces. A zeroed struct is at its begin. */
struct decoder {
    enum encoding encoding; /* its first bytes tell */
    struct buf input;       /* what isn't converted yet */
};
/* Takes decoder->input, to which the caller has added bytes, and appends it to *out as UTF-8,
 * without a byte order mark. What isn't whole yet stays. at_end: nothing more comes. */
void decoder_run(struct decoder *decoder, bool at_end, struct buf *out);
void decoder_release(struct decoder *decoder);

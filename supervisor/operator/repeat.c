/* The command that repeats an erasure is always bounded by versions, so it can't hit later events,
 * and a long list of ids becomes several XDELs. A name is quoted where necessary, with its
 * semicolons escaped, so the output can be split at each semicolon. */
#include "supervisor/operator/repeat.h"

#include <inttypes.h>

#include "common/utf8.h"
#include "proto/deletion.h"

static void print_quoted(struct buf *out, struct span word);

void repeat_print_begin(struct buf *out, const char *command, struct span stream)
{
    bool is_plain = stream.len > 0;
    for (size_t i = 0; i < stream.len; i++) {
        const uint8_t byte = stream.ptr[i];
        is_plain &= byte > ' ' && byte < 0x7f && strchr("\"'\\;", byte) == NULL;
    }
    buf_printf(out, "%s ", command);
    if (is_plain)
        buf_append_span(out, stream);
    else
        print_quoted(out, stream);
}

void repeat_print_erasure(struct buf *out, struct span stream, uint64_t below, struct span versions)
{
    if (below > 0) {
        repeat_print_begin(out, "XDELEX", stream);
        buf_printf(out, " IDS BELOW %" PRIu64, below);
    }
    for (size_t i = 0; i < versions.len / sizeof(uint64_t); i++) {
        if (i % DELETION_VERSIONS_MAX == 0)
            repeat_print_begin(out, i > 0 || below > 0 ? "; XDEL" : "XDEL", stream);
        buf_printf(out, " %" PRIu64 "-1", load_u64(versions.ptr + (i * sizeof(uint64_t))));
    }
}

static void print_quoted(struct buf *out, struct span word)
{
    const bool is_text = text_is_utf8(word);
    const uint8_t *end = word.ptr + word.len;
    unsigned control = 0; /* bytes that are left of a control character */
    buf_printf(out, "\"");
    for (const uint8_t *at = word.ptr; at < end; at++) {
        control = control > 1 ? control - 1 : utf8_control_len(at, end);
        if (control > 0 || *at == ';' || (*at > 0x7f && !is_text))
            buf_printf(out, "\\x%02x", *at);
        else
            buf_printf(out, *at == '"' || *at == '\\' ? "\\%c" : "%c", *at);
    }
    buf_printf(out, "\"");
}

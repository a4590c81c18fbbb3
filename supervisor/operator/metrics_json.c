/* Converts metrics to JSON. A value's type is that of the last `# TYPE` comment. The input is the
 * node's own output, and isn't validated. */
#include "supervisor/operator/metrics_json.h"

#include "common/lines.h"
#include "supervisor/operator/json_text.h"

#define TYPE_COMMENT "# TYPE "

static void print_value(struct span line, struct span type, struct buf *out);
static void print_labels(struct span labels, struct buf *out);

void metrics_json_print(struct span text, struct buf *out)
{
    struct span type = span_str("untyped");
    while (text.len > 0) {
        struct span line = lines_take_until(&text, '\n');
        size_t len = strlen(TYPE_COMMENT);
        if (line.len > len && memcmp(line.ptr, TYPE_COMMENT, len) == 0) {
            type = span_of(line.ptr + len, line.len - len);
            lines_take_until(&type, ' ');
        } else if (line.len > 0 && line.ptr[0] != '#') {
            print_value(line, type, out);
        }
    }
}

/* Converts one line, such as name{label="text",le="0.5"} 17. */
static void print_value(struct span line, struct span type, struct buf *out)
{
    const uint8_t *space = memrchr(line.ptr, ' ', line.len);
    if (space == NULL)
        return;
    struct span labels = span_of(line.ptr, (size_t)(space - line.ptr));
    struct span value = span_of(space + 1, line.len - labels.len - 1);
    buf_printf(out, "{\"name\":");
    json_text_quote_any(lines_take_until(&labels, '{'), out);
    buf_printf(out, ",\"type\":");
    json_text_quote_any(type, out);
    buf_printf(out, ",\"labels\":{");
    print_labels(labels, out);
    buf_printf(out, "},\"value\":%.*s}\n", (int)value.len, (const char *)value.ptr);
}

/* Converts the labels, which begin after the opening brace. */
static void print_labels(struct span labels, struct buf *out)
{
    struct buf text = {0};
    for (const char *gap = ""; labels.len > 1; gap = ",") {
        buf_printf(out, "%s", gap);
        json_text_quote_any(lines_take_until(&labels, '='), out);
        size_t at = 1;
        for (text.len = 0; at < labels.len && labels.ptr[at] != '"'; at++) {
            at += labels.ptr[at] == '\\' && at + 1 < labels.len;
            buf_append(&text, labels.ptr + at, 1);
        }
        buf_printf(out, ":");
        json_text_quote_any(buf_span(&text), out);
        at = min_u64(at + 2, labels.len); /* the quote, and a comma or the brace */
        labels = span_of(labels.ptr + at, labels.len - at);
    }
    buf_release(&text);
}

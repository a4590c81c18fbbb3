/* Converts metrics to JSON. A value's type is that of the last `# TYPE` comment. The input is the
 * node's own output, and isn't validated. */
#include "supervisor/operator/metrics_json.h"

#include "common/json_line.h"
#include "common/lines.h"

#define TYPE_COMMENT "# TYPE "

static void print_value(struct span line, struct span type, struct buf *out);
static json_t *json_of_labels(struct span labels);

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
    const char *digits = (const char *)space + 1;
    const size_t len = line.len - labels.len - 1;
    json_t *value = json_loadb(digits, len, JSON_DECODE_ANY, NULL);
    if (value == NULL) /* jansson's integers have a sign. */
        value = json_loadb(digits, len, JSON_DECODE_ANY | JSON_DECODE_INT_AS_REAL, NULL);
    const struct span name = lines_take_until(&labels, '{');
    json_line_append(out, json_pack("{s:o, s:o, s:o, s:o}", "name", json_line_bytes(name), "type",
                                    json_line_bytes(type), "labels", json_of_labels(labels),
                                    "value", value));
}

/* Converts the labels, which begin after the opening brace. */
static json_t *json_of_labels(struct span labels)
{
    json_t *json = json_object();
    struct buf text = {0};
    while (labels.len > 1) {
        const struct span key = lines_take_until(&labels, '=');
        size_t at = 1;
        for (text.len = 0; at < labels.len && labels.ptr[at] != '"'; at++) {
            at += labels.ptr[at] == '\\' && at + 1 < labels.len;
            buf_append(&text, labels.ptr + at, 1);
        }
        json_object_setn_new(json, (const char *)key.ptr, key.len,
                             json_line_bytes(buf_span(&text)));
        at = min_u64(at + 2, labels.len); /* the quote, and a comma or the brace */
        labels = span_of(labels.ptr + at, labels.len - at);
    }
    buf_release(&text);
    return json;
}

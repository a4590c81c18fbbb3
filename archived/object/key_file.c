/* Finds the keys in archive.key_file and archive.old_keys_file, by the rule of
 * common/secret_file.h, together with the misread keys of older archives (key.h).
 *
 * A key file is retired by copying it into the list, where nothing shows which comments came with
 * it. So each key is also combined with each run of the comments directly above and below it. A
 * wrong combination costs nothing, since objects name their key by its id. Every combination
 * contains a secret, so no comment alone becomes a key of the list. */
#include "archived/object/key.h"
#include "common/lines.h"
#include "common/secret_file.h"
#include "common/utf8.h"

/* A key is combined with at most this many lines on each side of it. */
#define NEIGHBOURS_MAX 32U

static struct buf decode(struct span bytes);
static bool is_binary(struct span text);
static unsigned add_lines(struct span text, struct buf *keys);
static void add_misread_lines(struct span text, struct buf *keys);
static void add_combinations(const struct span *lines, size_t count, size_t at, struct buf *keys);
static bool add_text(struct span text, bool is_misread, struct buf *keys);

bool archive_key_parse_file(struct span bytes, struct archive_key_file *ret_file)
{
    struct archive_key_file file = {0};
    struct buf text = decode(bytes);
    struct buf joined = {0};
    struct secret_reader reader = secret_file_read(buf_span(&text));
    struct secret_line line;
    buf_reserve(&joined, text.len + 1);
    while (secret_file_next(&reader, &line)) {
        file.is_composite |= joined.len > 0 || secret_may_have_extras(line.bare);
        buf_append_span(&joined, line.bare);
    }
    const bool has_lines = !is_binary(buf_span(&text));
    file.is_composite &= has_lines;
    (void)archive_key_parse(has_lines ? buf_span(&joined) : bytes, &file.bare);
    file.misread.is_misread = archive_key_parse(bytes, &file.misread);
    if (file.misread.id == file.bare.id)
        explicit_bzero(&file.misread, sizeof file.misread);
    const bool has_key = file.bare.id != 0 || file.misread.id != 0;
    if (has_key)
        *ret_file = file;
    explicit_bzero(&file, sizeof file);
    secret_release(&joined);
    secret_release(&text);
    return has_key;
}

/* A list in UTF-16 is also read byte by byte, because `cat` may have appended UTF-8 to it. */
unsigned archive_key_parse_list(struct span bytes, struct buf *keys)
{
    struct buf text = decode(bytes);
    struct archive_key_file whole;
    keys->len = 0;
    unsigned wrong = add_lines(buf_span(&text), keys);
    if (!span_equal(buf_span(&text), bytes) && add_lines(bytes, keys) == 0)
        wrong = 0;
    add_misread_lines(buf_span(&text), keys);
    if (keys->len > 0 && archive_key_parse_file(bytes, &whole)) {
        archive_key_add(keys, &whole.bare);
        archive_key_add(keys, &whole.misread);
    }
    explicit_bzero(&whole, sizeof whole);
    secret_release(&text);
    return wrong;
}

void archive_key_add(struct buf *keys, const struct archive_key *key)
{
    if (key->id == 0 ||
        (keys->len > 0 && archive_key_find(BUF_ITEMS(struct archive_key, keys), key->id) != NULL))
        return;
    BUF_PUSH(struct archive_key, keys, *key);
    struct archive_key *all = BUF_ITEMS(struct archive_key, keys);
    const size_t count = BUF_COUNT(struct archive_key, keys);
    for (size_t i = 0; i < count; i++)
        all[i].next = i + 1 < count ? &all[i + 1] : NULL;
}

static struct buf decode(struct span bytes)
{
    struct buf text = {0};
    buf_append_span(&text, bytes);
    secret_file_decode(&text);
    return text;
}

/* Random bytes are a key as they are, even if a # or a line end happens to be among them. Zero
 * bytes prove nothing, because they may be left from UTF-16. */
static bool is_binary(struct span text)
{
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] < ' ' && strchr("\t\r\n", text.ptr[i]) == NULL)
            return !text_is_utf8(text);
    }
    return false;
}

/* Adds the key of each line. Returns the number of the first line that is too short, or 0. A
 * short line that begins with # is a comment, even if it is alone. */
static unsigned add_lines(struct span text, struct buf *keys)
{
    struct secret_reader reader = secret_file_read(text);
    struct secret_line line;
    unsigned wrong = 0;
    while (secret_file_next(&reader, &line)) {
        const bool is_key = add_text(line.bare, false, keys) || add_text(line.written, true, keys);
        if (!is_key && wrong == 0 && reader.promoted == NULL)
            wrong = line.number;
    }
    return wrong;
}

/* A comment of one word counts as a key here, since a key may begin with #. */
static void add_misread_lines(struct span text, struct buf *keys)
{
    struct buf all = {0};
    while (text.len > 0)
        BUF_PUSH(struct span, &all, lines_take(&text));
    const struct span *lines = BUF_ITEMS(struct span, &all);
    const size_t count = BUF_COUNT(struct span, &all);
    for (size_t at = 0; at < count; at++) {
        if (!secret_line_is_comment(lines[at]) ||
            (secret_line_is_ambiguous(lines[at]) &&
             add_text(secret_line_strip(lines[at]), false, keys)))
            add_combinations(lines, count, at, keys);
    }
    buf_release(&all);
}

static void add_combinations(const struct span *lines, size_t count, size_t at, struct buf *keys)
{
    size_t first = at;
    size_t last = at;
    while (first > 0 && at - first < NEIGHBOURS_MAX && secret_line_is_comment(lines[first - 1]))
        first--;
    while (last + 1 < count && last - at < NEIGHBOURS_MAX &&
           secret_line_is_comment(lines[last + 1]))
        last++;
    for (size_t from = first; from <= at; from++) {
        for (size_t to = at; to <= last; to++) {
            const size_t len = (size_t)(lines[to].ptr - lines[from].ptr) + lines[to].len;
            (void)add_text(span_of(lines[from].ptr, len), true, keys);
        }
    }
}

/* Returns false if the text is too short for a key. */
static bool add_text(struct span text, bool is_misread, struct buf *keys)
{
    struct archive_key key;
    const bool is_key = archive_key_parse(text, &key);
    key.is_misread = is_misread;
    if (is_key)
        archive_key_add(keys, &key);
    explicit_bzero(&key, sizeof key);
    return is_key;
}

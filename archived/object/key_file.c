/* Finds the keys in archive.key_file and archive.old_keys_file, by the rule of
 * common/secret_file.h, together with the misread keys of older archives (key.h).
 *
 * A key file is retired by copying it into the list, where nothing shows which comments came with
 * it. So each key is also combined with each run of the comments directly above and below it. A
 * wrong combination costs nothing, since objects name their key by its id. Every combination
 * contains a secret, so no remark alone becomes a key of the list.
 *
 * A key file that breaks the rule is retired as one word: ENCODED, and its bytes in base64. Every
 * key is made of some bytes, so the list can hold any key. */
#include <openssl/evp.h>

#include "archived/object/key.h"
#include "common/lines.h"
#include "common/secret_file.h"

#define ENCODED "base64:"
/* A key is combined with at most this many lines on each side of it. */
#define NEIGHBOURS_MAX 32U

static bool add_words(const struct buf *words, struct buf *keys, struct buf *why);
static bool add_encoded(struct span word, struct buf *keys);
static void add_misread_lines(struct span text, struct buf *keys);
static void add_combinations(const struct span *lines, size_t count, size_t at, struct buf *keys);
static bool add_text(struct span text, bool is_misread, struct buf *keys);

bool archive_key_parse_file(struct span text, struct buf *keys, struct buf *why)
{
    struct buf words = {0};
    bool is_key = secret_file_parse(text, 1, &words, why);
    if (is_key && (words.len == 0 || !add_text(*BUF_ITEMS(struct span, &words), false, keys))) {
        buf_printf(why,
                   "has no key of at least %u random characters outside comments: `openssl rand "
                   "-hex 32` makes one",
                   ARCHIVE_KEY_TEXT_MIN);
        is_key = false;
    }
    if (is_key)
        (void)add_text(text, true, keys);
    buf_release(&words);
    return is_key;
}

bool archive_key_parse_list(struct span text, struct buf *keys, struct buf *why)
{
    struct buf words = {0};
    const bool is_list =
        secret_file_parse(text, SIZE_MAX, &words, why) && add_words(&words, keys, why);
    if (is_list)
        add_misread_lines(text, keys);
    buf_release(&words);
    return is_list;
}

/* The list may be a copy of a key file with several lines, so all its words together are a key
 * too. */
static bool add_words(const struct buf *words, struct buf *keys, struct buf *why)
{
    const struct span *all = BUF_ITEMS(struct span, words);
    const size_t count = BUF_COUNT(struct span, words);
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        if (!add_encoded(all[i], keys) && !add_text(all[i], false, keys)) {
            buf_printf(why, "has fewer than %u characters in its key number %zu",
                       ARCHIVE_KEY_TEXT_MIN, i + 1);
            return false;
        }
        len += all[i].len;
    }
    struct buf joined = {0};
    buf_reserve(&joined, len + 1); /* The buffer never moves, and so leaves no copy of a key. */
    for (size_t i = 0; i < count; i++)
        buf_append_span(&joined, all[i]);
    (void)add_text(buf_span(&joined), false, keys);
    secret_release(&joined);
    return true;
}

/* Returns false unless the word is an encoded key. Padding decodes to zero bytes, which don't count
 * in a key. */
static bool add_encoded(struct span word, struct buf *keys)
{
    const size_t from = strlen(ENCODED);
    if (word.len <= from || memcmp(word.ptr, ENCODED, from) != 0)
        return false;
    struct buf bytes = {0};
    const int len =
        EVP_DecodeBlock(buf_reserve(&bytes, word.len), word.ptr + from, (int)(word.len - from));
    const bool is_key = len > 0 && add_text(span_of(bytes.ptr, (size_t)len), false, keys);
    secret_release(&bytes);
    return is_key;
}

/* An older key may begin with #. A comment therefore counts as a key here if its first word is long
 * enough for one, or if it is all that the list has. Rulers and "# remarks" never do. */
static void add_misread_lines(struct span text, struct buf *keys)
{
    struct buf all = {0};
    size_t filled = 0;
    bool has_key = false;
    for (struct span rest = text; rest.len > 0;) {
        const struct span line = lines_take(&rest);
        filled += secret_line_first_word(line).len > 0;
        BUF_PUSH(struct span, &all, line);
    }
    const struct span *lines = BUF_ITEMS(struct span, &all);
    const size_t count = BUF_COUNT(struct span, &all);
    for (size_t at = 0; at < count; at++) {
        const struct span word = secret_line_first_word(lines[at]);
        if (secret_word_is_marker(word) || (!add_text(word, false, keys) && filled > 1))
            continue;
        add_combinations(lines, count, at, keys);
        has_key = true;
    }
    if (has_key)
        (void)add_text(text, true, keys);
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

/* Appends the text's key to *keys unless it is there, and links them again. Returns false if the
 * text is too short for a key. */
static bool add_text(struct span text, bool is_misread, struct buf *keys)
{
    struct archive_key key;
    if (!archive_key_parse(text, &key))
        return false;
    key.is_misread = is_misread;
    if (keys->len == 0 || archive_key_find(BUF_ITEMS(struct archive_key, keys), key.id) == NULL) {
        BUF_PUSH(struct archive_key, keys, key);
        struct archive_key *all = BUF_ITEMS(struct archive_key, keys);
        const size_t count = BUF_COUNT(struct archive_key, keys);
        for (size_t i = 0; i < count; i++)
            all[i].next = i + 1 < count ? &all[i + 1] : NULL;
    }
    explicit_bzero(&key, sizeof key);
    return true;
}

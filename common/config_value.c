/* Values of configuration keys, from text. */
#include <arpa/inet.h>
#include <ctype.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/censor.h"
#include "common/config_keys.h"
#include "common/limits.h"

#define BLANKS " \t\r\n"

bool config_parse_u64(const char *text, uint64_t *ret_value)
{
    uint64_t value = 0;
    if (*text == '\0')
        return false;
    for (; *text != '\0'; text++) {
        if (*text < '0' || *text > '9' || __builtin_mul_overflow(value, 10u, &value) ||
            __builtin_add_overflow(value, (uint64_t)(*text - '0'), &value))
            return false;
    }
    *ret_value = value;
    return true;
}

/* Takes the digits at the start of *text. Returns false if there are none, or too many. */
static bool take_number(const char **text, uint64_t *ret_value)
{
    const size_t digits = strspn(*text, "0123456789");
    char number[24] = {0};
    if (digits >= sizeof number)
        return false;
    memcpy(number, *text, digits);
    *text += digits;
    return config_parse_u64(number, ret_value);
}

/* A fraction has one or two digits, because a point before three may separate thousands. */
bool config_parse_bytes(const char *text, uint64_t *ret_value)
{
    static const char units[] = "kmgt";
    uint64_t value, hundredths = 0;
    if (!take_number(&text, &value))
        return false;
    const bool has_fraction = *text == '.';
    if (has_fraction) {
        const char *digits = ++text;
        if (!take_number(&text, &hundredths) || text - digits > 2)
            return false;
        hundredths *= text - digits == 1 ? 10 : 1;
    }
    const char *suffix = text + (text[0] == ' ' && text[1] > ' ');
    const char *unit = *suffix != '\0' ? strchr(units, tolower((unsigned char)*suffix)) : NULL;
    unsigned shift = 0;
    if (unit != NULL) {
        shift = 10 * (unsigned)(unit - units + 1);
        suffix += suffix[1] == 'i' || suffix[1] == 'I' ? 2 : 1;
    }
    if (*suffix == 'B' || *suffix == 'b')
        suffix++;
    if (*suffix != '\0' || (has_fraction && unit == NULL) ||
        __builtin_mul_overflow(value, 1ull << shift, &value))
        return false;
    *ret_value = value + (hundredths << shift) / 100;
    return true;
}

/* Skips what stands between two entries of a list: blanks, around at most one comma or
 * semicolon. */
static const char *skip_separator(const char *text)
{
    text += strspn(text, BLANKS);
    text += *text == ',' || *text == ';';
    return text + strspn(text, BLANKS);
}

bool config_parse_ids(uint64_t max, const char *text, uint32_t **ret_ids, unsigned *ret_count)
{
    if (strcasecmp(text, "all") == 0) {
        *ret_ids = NULL;
        *ret_count = 0;
        return true;
    }
    uint32_t *ids = calloc((size_t)max + 1, sizeof *ids);
    bool *seen = calloc((size_t)max + 1, sizeof *seen);
    ASSERT(ids != NULL && seen != NULL);
    unsigned count = 0;
    text += strspn(text, BLANKS);
    bool valid = *text != '\0';
    while (valid && *text != '\0') {
        uint64_t range[2] = {0, 0};
        valid = take_number(&text, &range[0]);
        range[1] = range[0];
        if (valid && *text == '-') {
            text++;
            valid = take_number(&text, &range[1]);
        }
        valid = valid && range[0] <= range[1] && range[1] <= max;
        for (uint64_t id = range[0]; valid && id <= range[1]; id++) {
            valid = !seen[id];
            seen[id] = true;
            if (valid)
                ids[count++] = (uint32_t)id;
        }
        text = skip_separator(text);
    }
    free(seen);
    if (!valid) {
        free(ids);
        return false;
    }
    *ret_ids = ids;
    *ret_count = count;
    return true;
}

/* A DNS name (with _, which container networks have in theirs) or a literal address. */
static bool host_valid(const char *host, bool bracketed)
{
    uint8_t address[16];
    if (bracketed)
        return inet_pton(AF_INET6, host, address) == 1;
    if (strspn(host, "0123456789.") == strlen(host))
        return inet_pton(AF_INET, host, address) == 1;
    size_t label = 0;
    for (const char *p = host; *p != '\0'; p++) {
        if (*p == '.' && label == 0)
            return false;
        if (*p != '.' && *p != '-' && *p != '_' && !isalnum((unsigned char)*p))
            return false;
        label = *p == '.' ? 0 : label + 1;
        if (label > 63)
            return false;
    }
    return *host != '\0' && strlen(host) <= 253;
}

/* One "HOST:PORT"; NULL or what is wrong with it. */
static const char *parse_peer(char *text, struct config_peer *ret_peer)
{
    bool bracketed = text[0] == '[';
    char *close = bracketed ? strchr(text, ']') : NULL;
    char *colon = bracketed ? (close != NULL ? close + 1 : NULL) : strrchr(text, ':');
    if (bracketed && close == NULL)
        return "no ]";
    if (colon == NULL || *colon != ':')
        return "no port";
    if (bracketed)
        *close = '\0';
    *colon = '\0';
    char *host = bracketed ? text + 1 : text;
    uint64_t port;
    if (!config_parse_u64(colon + 1, &port) || port == 0 || port > 65535)
        return "the port is not a number from 1 to 65535";
    if (!bracketed && strchr(host, ':') != NULL)
        return "an IPv6 address needs [ ]";
    if (!host_valid(host, bracketed))
        return "neither a name nor an address";
    *ret_peer = (struct config_peer){.host = strdup(host), .port = (uint16_t)port};
    ASSERT(ret_peer->host != NULL);
    return NULL;
}

static const char *add_peer(struct config_peers *peers, char *text)
{
    struct config_peer peer;
    const char *wrong = peers->count < NODE_COUNT_MAX ? parse_peer(text, &peer) : "too many";
    if (wrong != NULL)
        return wrong;
    bool twice = false;
    for (unsigned i = 0; i < peers->count; i++)
        twice |=
            strcasecmp(peers->list[i].host, peer.host) == 0 && peers->list[i].port == peer.port;
    if (twice) {
        free(peer.host);
        return "it is there already";
    }
    peers->list = reallocarray(peers->list, peers->count + 1, sizeof *peers->list);
    ASSERT(peers->list != NULL);
    peers->list[peers->count++] = peer;
    return NULL;
}

bool config_parse_peers(const char *text, struct config_peers *ret_peers, struct buf *why)
{
    struct config_peers peers = {0};
    const char *wrong = NULL, *at = text;
    while (wrong == NULL && *text != '\0') {
        size_t len = strcspn(at, ",");
        char *entry = strndup(at, len);
        ASSERT(entry != NULL);
        unsigned index = peers.count;
        wrong = add_peer(&peers, entry);
        memcpy(entry, at, len); /* add_peer has cut it up */
        if (wrong != NULL)
            buf_printf(why, "entry %u, '%s': %s", index, censor_value(entry).text, wrong);
        free(entry);
        if (at[len] == '\0')
            break;
        at += len + 1;
    }
    if (wrong != NULL) {
        config_release_peers(&peers);
        return false;
    }
    *ret_peers = peers;
    return true;
}

void config_print_peer(const struct config_peer *peer, struct buf *out)
{
    bool v6 = strchr(peer->host, ':') != NULL;
    buf_printf(out, v6 ? "[%s]:%u" : "%s:%u", peer->host, peer->port);
}

void config_release_peers(struct config_peers *peers)
{
    for (unsigned i = 0; i < peers->count; i++)
        free(peers->list[i].host);
    free(peers->list);
    *peers = (struct config_peers){0};
}

void config_join_peers(const char *text, struct buf *out)
{
    /* Blanks alone stay an error: they are what a template leaves of missing entries. */
    const size_t indent = strspn(text, BLANKS);
    for (text += text[indent] != '\0' ? indent : 0; *text != '\0';) {
        const size_t len = strcspn(text, BLANKS ",;");
        buf_append(out, text, len);
        text = skip_separator(text + len);
        if (*text != '\0' || len == 0)
            buf_append(out, ",", 1);
    }
    buf_append_zeros(out, 1);
}

bool config_takes_words(const struct config_key *key)
{
    return key->type == CONFIG_text && strcmp(key->section, "deletion") == 0;
}

void config_add_words(struct buf *words, const char *text)
{
    for (; *text != '\0'; text++) {
        if (*text != '\n' || text[1] != '\0')
            buf_append(words, *text == '\n' || *text == '\t' ? " " : text, 1);
    }
}

bool config_text_valid(const char *text)
{
    const unsigned char *p = (const unsigned char *)text;
    while (*p != '\0') {
        uint32_t point = *p;
        unsigned more = 0;
        if (*p >= 0xf0 && *p < 0xf5)
            more = 3, point = *p & 7u;
        else if (*p >= 0xe0)
            more = 2, point = *p & 15u;
        else if (*p >= 0xc2)
            more = 1, point = *p & 31u;
        else if (*p >= 0x80)
            return false;
        if (*p >= 0xf5)
            return false;
        for (unsigned i = 1; i <= more; i++) {
            if ((p[i] & 0xc0) != 0x80)
                return false;
            point = point << 6 | (p[i] & 0x3fu);
        }
        static const uint32_t least[] = {0x20, 0xa0, 0x800, 0x10000};
        if (point < least[more] || point == 0x7f || point == 0xfeff || point > 0x10ffff ||
            (point >= 0xd800 && point < 0xe000) || (point & 0xfffe) == 0xfffe || point == 0x2028 ||
            point == 0x2029)
            return false;
        p += 1 + more;
    }
    return true;
}

/* The 16 bits of \uXXXX at this place; 0: there is no such escape. */
static uint32_t escape_at(struct span json, size_t at)
{
    uint32_t value = 0;
    if (at + 6 > json.len || json.ptr[at] != '\\' || json.ptr[at + 1] != 'u')
        return 0;
    for (size_t i = at + 2; i < at + 6; i++) {
        uint8_t c = json.ptr[i];
        if (!isxdigit(c))
            return 0;
        value = value << 4 | (c <= '9' ? c & 15u : (c & 7u) + 9);
    }
    return value;
}

bool config_join_escapes(struct span json, struct buf *out)
{
    static const char outside[] = " \t\r\n{}[],:+-.0123456789truefalsn";
    bool in_string = false;
    size_t at = json.len >= 3 && memcmp(json.ptr, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
    while (at < json.len) {
        uint8_t c = json.ptr[at];
        uint32_t high = in_string ? escape_at(json, at) : 0;
        uint32_t low = high >> 10 == 0x36 ? escape_at(json, at + 6) : 0;
        size_t len = in_string && c == '\\' && at + 1 < json.len ? 2 : 1;
        if (c == '"')
            in_string = !in_string;
        else if (!in_string && memchr(outside, c, sizeof outside - 1) == NULL)
            return false;
        if (low >> 10 == 0x37) {
            buf_printf(out, "\\U%08x", 0x10000 + ((high & 0x3ff) << 10 | (low & 0x3ff)));
            len = 12;
        } else {
            buf_append(out, json.ptr + at, len);
        }
        at += len;
    }
    return true;
}

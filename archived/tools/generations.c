/* `sierradb archive list` and `sierradb archive remove`. Both read only the names of objects, so
 * they decrypt nothing.
 *
 * A generation may be the only backup of a store. may_remove allows its removal by these rules:
 * 1. The node's own generation always stays, and so does the one that its open split writes to.
 * 2. That of a cancelled split may go (is_cancelled). It has no cut, so no restore can end in it.
 * 3. Any other may go only if both of these hold:
 *    a. The node's own generation can be restored instead: it has all buckets, a cut and no gap,
 *       and if keys are configured, they open all its objects.
 *    b. Nobody writes to it: splits have made the node's own generation from it, or its newest
 *       object is an hour old.
 * If a listing fails, nothing is removed. A removal that is interrupted can be repeated. */
#include <inttypes.h>
#include <jansson.h>
#include <unistd.h>

#include "archived/storage/members.h"
#include "archived/tools/tools.h"
#include "common/cli/progress.h"
#include "common/cli/table.h"
#include "common/cli/terminal.h"
#include "common/cli/time_text.h"
#include "common/clock.h"
#include "common/json_line.h"

/* A store whose newest object is younger than this may still be running. */
#define QUIET_MS_MIN 3600000

struct summary {
    uint64_t objects, bytes;
    struct generation_facts facts;
    bool is_whole;   /* no bucket has a gap */
    uint64_t age_ms; /* the age of the generation's newest object */
    bool is_encrypted;
    bool lacks_key; /* keys are configured, but they don't open all objects */
};

static bool summarise(struct archive *archive, uint64_t generation, struct summary *ret_summary)
{
    const int64_t now_ms = (int64_t)clock_monotonic_ms();
    const struct archive_key *keys = &archive->access->key;
    struct archive_text gap;
    struct generation_facts facts;
    if (!archive_read_facts(archive, generation, &facts))
        return false;
    if (members_list(archive->storage, generation, &archive->members) != ERR_OK) {
        (void)archive_fail(archive);
        return false;
    }
    struct summary summary = {.bytes = archive_bytes(archive),
                              .facts = facts,
                              .is_whole = archive->bucket_count > 0,
                              .age_ms = clock_wall_ms()};
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        const struct listing *listing = &archive->listings[bucket];
        summary.objects += listing_count(listing);
        summary.is_whole &= !archive_find_gap(archive, bucket, &gap);
        for (size_t i = 0; i < listing_count(listing); i++) {
            const int64_t age_ms = now_ms - listing_at(listing, i)->stored_ms;
            summary.age_ms = min_u64(summary.age_ms, age_ms > 0 ? (uint64_t)age_ms : 0);
            const uint64_t key_id = listing_at(listing, i)->name.key_id;
            summary.is_encrypted |= key_id != 0;
            summary.lacks_key |= keys->id != 0 && archive_key_find(keys, key_id) == NULL;
        }
    }
    for (size_t i = 0; i < BUF_COUNT(struct listed_members, &archive->members); i++) {
        summary.objects++;
        summary.bytes += BUF_ITEMS(struct listed_members, &archive->members)[i].bytes;
    }
    *ret_summary = summary;
    return true;
}

/* --- list --- */

static void count_key(json_t *counts, uint64_t key_id)
{
    char id[20];
    (void)snprintf(id, sizeof id, "%08" PRIx64, key_id);
    json_object_set_new(counts, id,
                        json_integer(json_integer_value(json_object_get(counts, id)) + 1));
}

static json_t *count_by_key(const struct archive *archive)
{
    json_t *counts = json_object();
    for (uint32_t bucket = 0; bucket < archive->bucket_count; bucket++) {
        for (size_t i = 0; i < listing_count(&archive->listings[bucket]); i++)
            count_key(counts, listing_at(&archive->listings[bucket], i)->name.key_id);
    }
    for (size_t i = 0; i < BUF_COUNT(struct listed_members, &archive->members); i++)
        count_key(counts, BUF_ITEMS(struct listed_members, &archive->members)[i].name.key_id);
    return counts;
}

static void describe_key(const struct archive *archive, uint64_t id, struct buf *out)
{
    const struct access *access = archive->access;
    const struct archive_key *key = archive_key_find(&access->key, id);
    buf_printf(out, "%s ", generation_name(archive->generation).text);
    if (id == 0)
        buf_printf(out, "has objects that aren't encrypted\n");
    else
        buf_printf(out, "needs the key %08" PRIx64 "%s\n", id,
                   key == NULL            ? ", which isn't configured"
                   : key->is_misread      ? " of a key file, with its comments"
                   : id == access->key.id ? " of archive.key_file"
                                          : " of archive.old_keys_file");
}

/* An old key is needed until it has left these lines. Leaders encrypt only their own generation
 * again, so an earlier one keeps its key for good. */
static void describe_keys(const struct archive *archive, struct buf *out)
{
    const struct archive_key *own = &archive->access->key;
    json_t *counts = count_by_key(archive);
    const bool has_several = json_object_size(counts) > 1;
    if (has_several) {
        buf_printf(out,
                   "%s has objects of several keys:", generation_name(archive->generation).text);
        const char *comma = "";
        for (void *at = json_object_iter(counts); at != NULL;
             at = json_object_iter_next(counts, at), comma = ",")
            buf_printf(out, "%s %lld of %s", comma, json_integer_value(json_object_iter_value(at)),
                       json_object_iter_key(at));
        buf_printf(out, "\n");
    }
    for (void *at = json_object_iter(counts); at != NULL; at = json_object_iter_next(counts, at)) {
        const uint64_t id = strtoull(json_object_iter_key(at), NULL, 16);
        if (has_several || id != own->id || own->next != NULL)
            describe_key(archive, id, out);
    }
    json_decref(counts);
}

static void print_json(const struct archive *archive, const struct summary *summary)
{
    json_t *row = json_pack(
        "{s:s, s:b, s:o, s:b, s:I, s:I, s:I, s:b}", "generation",
        generation_name(archive->generation).text, "own",
        archive->generation == archive->task->own_generation, "position",
        summary->facts.cut != 0 ? json_sprintf("%" PRIu64, summary->facts.cut) : json_null(),
        "gaps", !summary->is_whole, "written_ms", (json_int_t)(clock_wall_ms() - summary->age_ms),
        "objects", (json_int_t)summary->objects, "bytes", (json_int_t)summary->bytes, "encrypted",
        summary->is_encrypted);
    if (summary->is_encrypted)
        json_object_set_new(row, "keys", count_by_key(archive));
    if (summary->facts.predecessor != GENERATION_NONE) {
        json_object_set_new(row, "follows",
                            json_string(generation_name(summary->facts.predecessor).text));
        json_object_set_new(row, "unfinished", json_boolean(succession_is_staged(&summary->facts)));
    }
    json_dumpf(row, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(row);
}

static void add_row(struct table *table, const struct archive *archive,
                    const struct summary *summary)
{
    char (*row)[TABLE_CELL_LEN] = table_row(table);
    const bool is_own = archive->generation == archive->task->own_generation;
    const bool is_unfinished = !is_own && succession_is_staged(&summary->facts);
    const char *const notes[] = {
        is_own ? ", this node's" : "", is_unfinished ? ", unfinished split" : "",
        summary->is_whole ? "" : ", has gaps", summary->is_encrypted ? ", encrypted" : ""};
    char joined[64];
    (void)snprintf(row[0], TABLE_CELL_LEN, "%s", generation_name(archive->generation).text);
    if (summary->facts.cut >= POSITION_FLOOR)
        (void)time_text_print(summary->facts.cut / POSITIONS_PER_MS, row[1]);
    (void)time_text_print(clock_wall_ms() - summary->age_ms, row[2]);
    (void)snprintf(row[3], TABLE_CELL_LEN, "%" PRIu64, summary->objects);
    table_bytes(row[4], (long long)summary->bytes);
    if (snprintf(joined, sizeof joined, "%s%s%s%s", notes[0], notes[1], notes[2], notes[3]) > 0)
        table_put(table, 5, joined + strlen(", "));
}

int generations_list(struct archive *archive)
{
    static const char *const titles[] = {"GENERATION", "EVENTS UP TO", "LAST WRITTEN",
                                         "OBJECTS",    "SIZE",         "NOTE"};
    struct buf found = {0};
    struct buf out = {0};
    struct buf keys = {0};
    struct table table;
    table_init(&table, titles, sizeof titles / sizeof *titles, 1U | 2U | 4U | 32U);
    bool is_listed =
        storage_read_generations(archive->storage, &found) == ERR_OK || archive_fail(archive);
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &found) && is_listed; i++) {
        struct summary summary;
        is_listed = summarise(archive, BUF_ITEMS(uint64_t, &found)[i], &summary);
        if (is_listed && archive->task->json)
            print_json(archive, &summary);
        else if (is_listed)
            add_row(&table, archive, &summary);
        describe_keys(archive, &keys);
    }
    if (is_listed && found.len == 0) {
        fprintf(stderr, "%s has no archive.\n", archive->access->config->archive.url);
    } else if (is_listed && !archive->task->json) {
        table_print(&table, terminal_columns(STDOUT_FILENO), &out);
        buf_append_span(&out, buf_span(&keys));
        (void)fwrite(out.ptr, 1, out.len, stdout);
    }
    table_release(&table);
    buf_release(&keys);
    buf_release(&out);
    buf_release(&found);
    return is_listed ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* --- remove --- */

static bool refuse(const char *why)
{
    fprintf(stderr, "sierradb: %s. Nothing was removed.\n", why);
    return false;
}

/* Rule 2. The generation is a split's, has no cut, and is no newer than that of the node's newest
 * plan. Plans follow each other, and rule 1 has excluded an open one, so its plan has ended. The
 * newest plan's generation counts even if it names no predecessor: an upload that lands after a
 * removal leaves it so. */
static bool is_cancelled(const struct msg_archive_task *task, const struct generation_facts *facts)
{
    const bool is_staged = succession_is_staged(facts) ||
                           (facts->generation == task->next_generation && facts->highest_cut == 0);
    return is_staged && task->next_generation != 0 &&
           generation_time_s(facts->generation) <= generation_time_s(task->next_generation);
}

/* Checks the rules of the file's opening, in their order. */
static bool may_remove(struct archive *archive, struct buf *succession, struct summary *ret_summary)
{
    const struct msg_archive_task *task = archive->task;
    struct summary own;
    if (task->generation == task->own_generation)
        return refuse("this node writes to that generation");
    if (task->is_plan_open != 0 && task->generation == task->next_generation)
        return refuse("a split writes to that generation: see `sierradb cluster status`");
    if (!archive_choose(archive) || !archive_read_succession(archive, succession) ||
        !summarise(archive, task->generation, ret_summary))
        return false;
    if (is_cancelled(task, &ret_summary->facts))
        return true;
    if (!summarise(archive, task->own_generation, &own))
        return false;
    if (!own.is_whole || own.facts.cut == 0 || own.facts.bucket_count < task->own_bucket_count)
        return refuse("this node's own generation isn't complete yet, so the other one may be the "
                      "only backup: see `sierradb cluster status`");
    if (own.lacks_key)
        return refuse("the configured keys don't open this node's own generation, so the other one "
                      "may be the only backup: see `sierradb archive list`");
    return succession_descends(BUF_ITEMS(struct generation_facts, succession),
                               BUF_COUNT(struct generation_facts, succession), task->own_generation,
                               task->generation) ||
           ret_summary->age_ms >= QUIET_MS_MIN ||
           refuse("that generation was written to in the last hour: stop its store, and wait");
}

/* Removes the bucket's objects from the last to the first, so that an interruption leaves no
 * gap. */
static bool remove_bucket(struct archive *archive, uint32_t bucket, struct progress *progress)
{
    const struct listing *listing = &archive->listings[bucket];
    const struct listed_marker *markers = BUF_ITEMS(struct listed_marker, &listing->markers);
    char name[OBJECT_NAME_SIZE];
    enum err err = ERR_OK;
    for (size_t i = BUF_COUNT(struct listed_marker, &listing->markers); i-- > 0 && err == ERR_OK;) {
        marker_name_print(&markers[i].name, name);
        err = storage_remove(archive->storage, storage_key(archive->generation, bucket, name).text);
    }
    for (size_t i = listing_count(listing); i-- > 0 && err == ERR_OK;) {
        object_name_print(&listing_at(listing, i)->name, name);
        err = storage_remove(archive->storage, storage_key(archive->generation, bucket, name).text);
        progress_add(progress, listing_at(listing, i)->bytes);
    }
    return err == ERR_OK || archive_fail(archive);
}

/* The membership lists go first: a generation without other objects isn't found again. */
static bool remove_members(struct archive *archive, struct progress *progress)
{
    const struct listed_members *objects = BUF_ITEMS(struct listed_members, &archive->members);
    for (size_t i = 0; i < BUF_COUNT(struct listed_members, &archive->members); i++) {
        const struct storage_key key = members_key(archive->generation, &objects[i].name);
        if (storage_remove(archive->storage, key.text) != ERR_OK)
            return archive_fail(archive);
        progress_add(progress, objects[i].bytes);
    }
    return true;
}

/* Takes the generation out of the chain of markers, at each step of which the store stays one. Its
 * own marker goes last, or what an interruption leaves would look like a store of its own. */
static bool unlink_generation(struct archive *archive, const struct buf *succession)
{
    const struct generation_facts *all = BUF_ITEMS(struct generation_facts, succession);
    const size_t count = BUF_COUNT(struct generation_facts, succession);
    enum err err = ERR_OK;
    size_t gone = 0;
    while (gone < count && all[gone].generation != archive->generation)
        gone++;
    /* The oldest generation leaves no gap. An unfinished split must keep a marker of some kind. */
    for (size_t i = gone + 1; gone > 0 && i < count && err == ERR_OK; i++) {
        if (all[i].predecessor == archive->generation &&
            (all[gone].predecessor != GENERATION_NONE || !succession_is_staged(&all[i])))
            err = storage_write_predecessor(archive->storage, all[i].generation,
                                            all[gone].predecessor);
    }
    if (err == ERR_OK)
        err = storage_write_predecessor(archive->storage, archive->generation, GENERATION_NONE);
    return err == ERR_OK || archive_fail(archive);
}

/* A split may be cancelled before its first upload. The node's own generation must be there, or
 * this may be another archive than the node's. */
static bool is_never_uploaded(struct archive *archive)
{
    struct buf found = {0};
    bool has_own = false;
    bool has_wanted = false;
    const bool is_read = storage_read_generations(archive->storage, &found) == ERR_OK;
    for (size_t i = 0; i < BUF_COUNT(uint64_t, &found); i++) {
        has_own |= BUF_ITEMS(uint64_t, &found)[i] == archive->task->own_generation;
        has_wanted |= BUF_ITEMS(uint64_t, &found)[i] == archive->task->generation;
    }
    buf_release(&found);
    return is_read && has_own && !has_wanted;
}

static bool remove_all(struct archive *archive, const struct buf *succession,
                       struct summary *summary)
{
    struct progress progress;
    archive->storage->writes = true; /* the next listing removes unfinished files */
    bool is_removed = summarise(archive, archive->task->generation, summary);
    progress_begin(&progress, "remove", summary->bytes);
    is_removed = is_removed && remove_members(archive, &progress);
    for (uint32_t i = 0; i < archive->bucket_count && is_removed; i++)
        is_removed = remove_bucket(archive, i, &progress);
    if (!is_removed || !unlink_generation(archive, succession))
        return false;
    progress_end(&progress);
    return true;
}

int generations_remove(struct archive *archive)
{
    struct summary summary;
    struct buf succession = {0};
    if (archive->task->ends_split != 0 && is_never_uploaded(archive))
        return EXIT_SUCCESS;
    const bool is_removed =
        may_remove(archive, &succession, &summary) && remove_all(archive, &succession, &summary);
    buf_release(&succession);
    if (!is_removed)
        return EXIT_FAILURE;
    if (archive->task->json && archive->task->ends_split != 0)
        return EXIT_SUCCESS; /* `cluster buckets` has printed its one line of JSON. */
    if (archive->task->json)
        json_line_print(json_pack("{s:s,s:I,s:I}", "generation",
                                  generation_name(archive->generation).text, "objects",
                                  (json_int_t)summary.objects, "bytes", (json_int_t)summary.bytes));
    else
        printf("%s: removed %" PRIu64 " objects (%.1f MB)\n", archive_name(archive).text,
               summary.objects, (double)summary.bytes / 1e6);
    return EXIT_SUCCESS;
}

/* An entry may refer to earlier ones that are lost, so each is adapted to what the new log has. The
 * result keeps the rules that `sierradb verify` checks:
 *
 * 1. Each stream's versions have no gaps, and each event and deletion states where its stream began
 *    before it. A lost trim, which moves that beginning, takes effect at the next entry that knows
 *    of it (follow_trims).
 * 2. Positions ascend, and lie in the bucket's lane, unless an ENTRY_BOUND allows others
 *    (take_position).
 * 3. Terms ascend, and each begins with an entry without events (enter_term).
 * 4. Each settlement of a two-phase commit has its prepare (add_settled).
 * 5. Each change of a consumer group fits the groups' state (lost_groups.h).
 *
 * Events are encoded anew, but their compressed content is copied as it is. An event or prepare
 * that compaction has emptied states the log's hash chain after it, which can't be computed any
 * more. */
#include "supervisor/backup/refill_log.h"

#include <stdlib.h>
#include <sys/random.h>

#include "bucketd/core/log/prepare.h"
#include "common/clock.h"
#include "common/partition_map.h"
#include "common/stream_name.h"
#include "supervisor/backup/remnants.h"

/* The id is provisional: adopt_log gives the disk one of its own. */
#define DISK_ID_FOR_NOW 1U
/* Many changes of groups become entries of about this size. */
#define CHANGES_BYTES_MAX (64U << 10)

struct open_prepare {
    struct uuid transaction_id;
    uint64_t position;
    bool is_emptied;
};

/* The events that an open prepare has for one partition key. */
struct open_part {
    struct uuid transaction_id, key;
    uint64_t count;
};

static enum err add_transaction(struct refill_log *log, const struct wal_entry *entry);
static enum err add_prepare(struct refill_log *log, const struct wal_entry *entry);
static enum err add_settled(struct refill_log *log, struct settled settled);
static enum err end_overtaken(struct refill_log *log, const struct event_view *first);
static enum err add_changes(struct refill_log *log, struct span changes);
static enum err add_config(struct refill_log *log, const struct wal_entry *entry);
static enum err add_copy(struct refill_log *log, struct span records);
static enum err enter_term(struct refill_log *log, uint64_t term);
static enum err take_position(struct refill_log *log, uint64_t position);
static bool follow_trims(struct refill_log *log, struct event_view *event);
static void encode(struct refill_log *log, const struct event_read *event);
static enum err open_segment(struct refill_log *log);

void refill_log_init(struct refill_log *log, struct disk *disk, const struct wal_config *config)
{
    *log = (struct refill_log){
        .disk = disk,
        .config = config,
        .next = {.disk_id = DISK_ID_FOR_NOW,
                 .state.next_seq =
                     calloc(slot_count_bound(config->bucket_count, config->partition_count) + 1,
                            sizeof(uint64_t))},
        .streams = verify_streams_new(),
        .positions.lane = position_lane(config->bucket, config->bucket_count)};
    ASSERT(log->next.state.next_seq != NULL);
    lost_groups_init(&log->groups, config);
}

void refill_log_release(struct refill_log *log)
{
    rewrite_release(&log->rewrite);
    free(log->next.state.next_seq);
    verify_streams_free(log->streams);
    lost_groups_release(&log->groups);
    buf_release(&log->open);
    buf_release(&log->parts);
    buf_release(&log->records);
    buf_release(&log->deletes);
}

enum err refill_log_resume(struct refill_log *log, uint64_t segments)
{
    struct wal_state state;
    const enum err err = wal_start_read(log->disk, log->config, segments, &state, &log->in_force);
    if (err != ERR_OK)
        return err;
    free(log->next.state.next_seq);
    log->next.state = state;
    log->next.segment = segments;
    log->next.begun_ms = clock_wall_ms();
    log->positions.term = state.last_term;
    log->positions.floor = log->positions.high = state.stamps.high;
    return ERR_OK;
}

enum err refill_log_seal(struct refill_log *log, uint64_t begun_ms)
{
    log->next.begun_ms = begun_ms;
    if (log->rewrite.file == NULL)
        return ERR_OK;
    enum err err = rewrite_seal(&log->rewrite);
    if (err == ERR_OK)
        err = rewrite_publish(&log->rewrite);
    free(log->next.state.next_seq);
    log->next.state = log->rewrite.state;
    log->next.segment++;
    log->rewrite.state.next_seq = NULL;
    rewrite_release(&log->rewrite);
    return err;
}

/* A stray entry has no idx, and gets the log's last term, so the kinds that belong to their own
 * term are dropped. Whoever adds a kind of entry must say here what becomes of it. */
enum err refill_log_add_entry(struct refill_log *log, const struct wal_entry *entry)
{
    const struct entry_head *head = entry->head;
    const bool is_stray = head->idx == 0;
    struct settled settled;
    enum err err = is_stray || head->kind == ENTRY_NOOP ? ERR_OK : enter_term(log, head->term);
    if (err != ERR_OK)
        return err;
    switch (head->kind) {
    case ENTRY_TX:
        return add_transaction(log, entry);
    case ENTRY_GROUP:
        return add_changes(log, wal_entry_changes(entry));
    case ENTRY_PREPARE:
        return add_prepare(log, entry);
    case ENTRY_SETTLED:
        return settled_read(entry->bytes, &settled) ? add_settled(log, settled) : ERR_INVALID;
    case ENTRY_CONFIG:
        return is_stray ? ERR_OK : add_config(log, entry);
    case ENTRY_NOOP:
    case ENTRY_BOUND:
    case ENTRY_STEP:
        break;
    }
    if (is_stray)
        return ERR_OK;
    verify_positions_on_entry(&log->positions, head->term, entry->position);
    return add_copy(log, entry->bytes);
}

enum err refill_log_add_short(struct refill_log *log, enum entry_kind kind, struct span body)
{
    const uint64_t term = refill_log_state(log)->last_term;
    const enum err err = open_segment(log);
    if (kind == ENTRY_BOUND)
        verify_positions_on_entry(&log->positions, term, load_u64(body.ptr));
    return err == ERR_OK ? rewrite_add_short(&log->rewrite, kind, term, body) : err;
}

enum err refill_log_add_changes(struct refill_log *log, struct span changes)
{
    struct change_reader reader = changes_read(changes);
    struct changes piece = {0};
    enum err err = ERR_OK;
    for (bool has_more = true; err == ERR_OK && has_more;) {
        changes_clear(&piece);
        while (has_more && piece.bytes.len < CHANGES_BYTES_MAX) {
            has_more = changes_next(&reader);
            if (has_more)
                changes_add(&piece, &reader.change);
        }
        if (piece.bytes.len > 0)
            err = refill_log_add_short(log, ENTRY_GROUP, buf_span(&piece.bytes));
    }
    buf_release(&piece.bytes);
    return err;
}

/* Replaces a lost beginning: a log starts with a configuration, here of this node as the only
 * voter, and its events need a term of at least 1. */
enum err refill_log_begin(struct refill_log *log)
{
    const struct wal_config *config = log->config;
    const struct {
        struct config_body body;
        struct config_voter voter;
    } first = {
        {1, config->cluster_id, config->bucket, config->bucket_count, config->partition_count},
        {.node = config->node, .generation = 1}};
    enum err err = ERR_OK;
    if (refill_log_state(log)->last_idx == 0) {
        err = refill_log_add_short(log, ENTRY_CONFIG, span_of(&first, sizeof first));
        log->in_force = (struct wal_config_at){
            .idx = 1, .voters = {.count = 1, .list = {{.node = config->node, .generation = 1}}}};
    }
    return err == ERR_OK ? enter_term(log, 1) : err;
}

enum err refill_log_settle(struct refill_log *log, bool only_emptied)
{
    enum err err = ERR_OK;
    for (size_t i = BUF_COUNT(struct open_prepare, &log->open); err == ERR_OK && i-- > 0;) {
        const struct open_prepare open = BUF_ITEMS(struct open_prepare, &log->open)[i];
        if (open.is_emptied || !only_emptied)
            err = add_settled(log, (struct settled){.transaction_id = open.transaction_id});
    }
    return err;
}

/* The events of a transaction lie above all of its prepares. */
uint64_t refill_log_settled_position(const struct refill_log *log)
{
    uint64_t position = log->positions.last;
    for (size_t i = 0; i < BUF_COUNT(struct open_prepare, &log->open); i++)
        position = min_u64(position, BUF_ITEMS(struct open_prepare, &log->open)[i].position);
    return position;
}

/* The position lies in the bucket's lane, unless this term's events are `inherited`. */
uint64_t refill_log_free_position(const struct refill_log *log)
{
    const struct verify_positions *positions = &log->positions;
    const uint64_t least = max_u64(max_u64(positions->last, positions->floor) + 1, POSITION_FLOOR);
    if (positions->high == 0)
        return 0;
    return positions->inherited ? least : position_place(positions->lane, least, 1);
}

void refill_log_limit_erasure(struct deletion *deletion, uint64_t next)
{
    size_t count = deletion_version_count(deletion->versions);
    while (count > 0 && deletion_version(deletion->versions, count - 1) >= next)
        count--;
    deletion->versions.len = count * sizeof(uint64_t);
    deletion->erased_below = min_u64(deletion->erased_below, next);
}

enum err refill_log_add_event(struct refill_log *log, struct event_read *event)
{
    const enum err err = log->records.len == 0 ? end_overtaken(log, &event->view) : ERR_OK;
    if (err != ERR_OK)
        return err;
    if (!follow_trims(log, &event->view))
        return ERR_INVALID;
    if (event->acks.len > 0)
        event->acks = lost_groups_filter(&log->groups, event->acks);
    encode(log, event);
    log->emptied += (event->view.more & MORE_EMPTIED) != 0;
    log->last_ms = event->view.position != 0 ? event->view.position / POSITIONS_PER_MS
                                             : event->view.timestamp_ms;
    return take_position(log, event->view.position);
}

enum err refill_log_end_transaction(struct refill_log *log)
{
    const enum err err = add_copy(log, buf_span(&log->records));
    log->rewrite.emptied += log->emptied;
    log->records.len = log->emptied = 0;
    return err;
}

enum err refill_log_add_new(struct refill_log *log, struct event_read *event)
{
    struct event_view *view = &event->view;
    uint8_t random[sizeof(struct uuid)];
    ASSERT(getrandom(random, sizeof random, 0) == sizeof random);
    const struct uuid key = stream_name_key(&view->partition_key, view->stream);
    view->transaction_id = view->event_id =
        uuid_event_id(view->timestamp_ms, uuid_hash(&key), random);
    view->count = 1;
    const enum err err = refill_log_add_event(log, event);
    return err == ERR_OK ? refill_log_end_transaction(log) : err;
}

enum err refill_log_append(struct refill_log *log, struct event_read *event)
{
    struct event_view *view = &event->view;
    view->sequence =
        refill_log_state(log)->next_seq[slot_of(view->partition, log->config->bucket_count)];
    view->version = refill_log_stream(log, view->partition, view->stream)->next_version;
    view->position = refill_log_free_position(log);
    view->timestamp_ms = clock_wall_ms();
    return refill_log_add_new(log, event);
}

/* --- entries --- */

static enum err add_transaction(struct refill_log *log, const struct wal_entry *entry)
{
    struct event_read event;
    enum err err = ERR_OK;
    for (struct span rest = entry->bytes; err == ERR_OK && remnants_next_event(&rest, &event);)
        err = refill_log_add_event(log, &event);
    return err == ERR_OK ? refill_log_end_transaction(log) : err;
}

static enum err add_prepare(struct refill_log *log, const struct wal_entry *entry)
{
    struct prepare prepare;
    uint64_t chain;
    if (!prepare_read(entry->bytes, &prepare, &chain))
        return ERR_INVALID;
    enum err err = take_position(log, prepare.position);
    if (err != ERR_OK)
        return err;
    BUF_PUSH(struct open_prepare, &log->open,
             ((struct open_prepare){prepare.transaction_id, prepare.position, prepare.emptied}));
    struct span keys = prepare.keys;
    for (struct rec_prepared_key key; rec_next_prepared_key(&keys, &key) == ERR_OK;) {
        if (key.count > 0)
            BUF_PUSH(struct open_part, &log->parts,
                     ((struct open_part){prepare.transaction_id, key.partition_key, key.count}));
    }
    if (prepare.emptied) {
        prepare_write_emptied(&log->records, &prepare, refill_log_state(log)->last_term, chain);
        err = add_copy(log, buf_span(&log->records));
    } else {
        prepare_write_body(&log->records, &prepare);
        err = refill_log_add_short(log, ENTRY_PREPARE, buf_span(&log->records));
    }
    log->records.len = 0;
    return err;
}

/* A settlement whose prepare is lost is dropped, and only its acknowledgements stay. */
static enum err add_settled(struct refill_log *log, struct settled settled)
{
    struct open_prepare *open = BUF_ITEMS(struct open_prepare, &log->open);
    const size_t count = BUF_COUNT(struct open_prepare, &log->open);
    size_t i = 0;
    while (i < count && !uuid_equal(&open[i].transaction_id, &settled.transaction_id))
        i++;
    if (i == count)
        return add_changes(log, settled.changes);
    open[i] = open[count - 1];
    log->open.len -= sizeof *open;
    struct open_part *parts = BUF_ITEMS(struct open_part, &log->parts);
    for (size_t k = BUF_COUNT(struct open_part, &log->parts); k-- > 0;) {
        if (!uuid_equal(&parts[k].transaction_id, &settled.transaction_id))
            continue;
        log->parts.len -= sizeof *parts;
        parts[k] = parts[BUF_COUNT(struct open_part, &log->parts)];
    }
    settled.changes = lost_groups_filter(&log->groups, settled.changes);
    settled_write_body(&log->records, &settled);
    const enum err err = refill_log_add_short(log, ENTRY_SETTLED, buf_span(&log->records));
    log->records.len = 0;
    return err;
}

/* A prepare locks its keys. So an entry with such a key, unless it is the intact part, shows that
 * the prepare was settled in a gap. If it stayed open, the node would store the part after later
 * events, or find some of its events stored, and keep the key locked for good. */
static enum err end_overtaken(struct refill_log *log, const struct event_view *first)
{
    if (log->parts.len == 0)
        return ERR_OK;
    const struct uuid key = stream_name_key(&first->partition_key, first->stream);
    for (size_t i = 0; i < BUF_COUNT(struct open_part, &log->parts); i++) {
        const struct open_part part = BUF_ITEMS(struct open_part, &log->parts)[i];
        if (uuid_equal(&part.key, &key) &&
            (!uuid_equal(&part.transaction_id, &first->transaction_id) ||
             part.count != first->count))
            return add_settled(log, (struct settled){.transaction_id = part.transaction_id});
    }
    return ERR_OK;
}

static enum err add_changes(struct refill_log *log, struct span changes)
{
    const struct span kept = lost_groups_filter(&log->groups, changes);
    return kept.len > 0 ? refill_log_add_short(log, ENTRY_GROUP, kept) : ERR_OK;
}

static enum err add_config(struct refill_log *log, const struct wal_entry *entry)
{
    const struct wal_config *config = log->config;
    const struct wal_group_id id = {config->cluster_id, config->bucket, config->bucket_count,
                                    config->partition_count};
    struct wal_voters voters;
    if (wal_config_parse(entry->bytes, &id, &voters) != ERR_OK)
        return ERR_INVALID;
    const enum err err = add_copy(log, entry->bytes);
    log->in_force = (struct wal_config_at){refill_log_state(log)->last_idx, voters};
    return err;
}

static enum err add_copy(struct refill_log *log, struct span records)
{
    enum err err = open_segment(log);
    if (err == ERR_OK)
        err = rewrite_add_records(&log->rewrite, records);
    return err == ERR_CORRUPT ? ERR_INVALID : err;
}

/* Events take their term from the entry before them, and the one that began this term may be
 * lost. */
static enum err enter_term(struct refill_log *log, uint64_t term)
{
    if (term <= refill_log_state(log)->last_term)
        return ERR_OK;
    const enum err err = open_segment(log);
    verify_positions_on_entry(&log->positions, term, 0);
    return err == ERR_OK ? rewrite_add_short(&log->rewrite, ENTRY_NOOP, term, (struct span){0})
                         : err;
}

/* Checks that the position ascends. A bucket that was divided from a larger one has positions
 * outside its lane, and may have lost the entry that allows them: a bound with the value
 * POSITION_OLD_END. That is then added again. */
static enum err take_position(struct refill_log *log, uint64_t position)
{
    struct verify_positions *positions = &log->positions;
    const uint64_t allows = POSITION_OLD_END;
    enum err err = ERR_OK;
    if (position != 0 && !positions->inherited &&
        position_place(positions->lane, position, 1) != position)
        err = refill_log_add_short(log, ENTRY_BOUND, span_of(&allows, sizeof allows));
    return err == ERR_OK && verify_positions_on_event(positions, position) != NULL ? ERR_INVALID
                                                                                   : err;
}

/* --- events --- */

/* Rule 1. A deletion can't trim more than its stream has by then. Returns false if the version
 * doesn't follow. */
static bool follow_trims(struct refill_log *log, struct event_view *event)
{
    bool is_known;
    struct verify_stream *stream =
        verify_streams_find(log->streams, event->partition, event->stream, &is_known);
    if (!is_known)
        stream->key = event->partition_key;
    if (stream->next_version++ != event->version)
        return false;
    event->first_before = stream->first;
    event->first = stream->first = max_u64(stream->first, event->first);
    struct deletion deletion;
    log->deletes.len = 0;
    for (struct span list = event->deletes; deletion_next(&list, &deletion);) {
        stream = verify_streams_find(log->streams, event->partition, deletion.stream, &is_known);
        if (!is_known)
            stream->key = deletion.partition_key;
        deletion.next = stream->next_version;
        deletion.first_before = stream->first;
        deletion.first = max_u64(stream->first, min_u64(deletion.first, deletion.next));
        deletion.erased_below = min_u64(deletion.erased_below, deletion.first);
        refill_log_limit_erasure(&deletion, deletion.next);
        stream->first = deletion.first;
        if (deletion.next > 0)
            deletion_write(&log->deletes, &deletion);
    }
    event->deletes = buf_span(&log->deletes);
    return true;
}

static void encode(struct refill_log *log, const struct event_read *event)
{
    const struct event_view *view = &event->view;
    const bool is_emptied = (view->more & MORE_EMPTIED) != 0;
    const bool is_packed = (event->flags & EVENT_LZ4) != 0;
    /* An emptied event states the hash chain after it, which a copy in a run lacks. */
    const uint64_t chain = event->chain != 0
                               ? event->chain
                               : wal_chain(refill_log_state(log)->last_chain, 0,
                                           view->event_id.bytes, sizeof view->event_id);
    const struct event_place place = {.sequence = view->sequence,
                                      .partition = view->partition,
                                      .index = event->index,
                                      .count = view->count,
                                      .partition_key = view->partition_key,
                                      .transaction_id = view->transaction_id,
                                      .chain = is_emptied ? &chain : NULL};
    const struct wal_event anew = {
        .event_id = view->event_id,
        .version = view->version,
        .timestamp_ms = view->timestamp_ms,
        .position = view->position,
        .stream = view->stream,
        .name = is_emptied ? (struct span){0} : view->name,
        .metadata = span_of(event->data.ptr, event->metadata_len),
        .payload = span_of(is_packed ? NULL : event->data.ptr + event->metadata_len,
                           event->raw_len - event->metadata_len),
        .tags = view->tags,
        .extensions = view->extensions,
        .acks = event->acks,
        .first_before = view->first_before,
        .first = view->first,
        .deletes = view->deletes,
        .events_in_all = view->events_in_all};
    uint8_t *to = buf_reserve(&log->records, wal_entry_bound(&anew, 1) + event->data.len);
    log->records.len += event_write(to, &place, &anew, is_packed ? &event->data : NULL);
}

static enum err open_segment(struct refill_log *log)
{
    if (log->rewrite.file != NULL)
        return ERR_OK;
    log->next.config = log->in_force;
    const enum err err = log->disk->ops->mkdir(log->disk, "segments");
    return err == ERR_OK
               ? rewrite_begin(&log->rewrite, log->disk, log->config, &log->next, UINT64_MAX, NULL)
               : err;
}

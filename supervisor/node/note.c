/* Puts the node's note together (proto/gossip_note.h), and passes it to netd. */
#include "supervisor/node/internal.h"

void note_pack(const struct node *node, struct buf *out)
{
    struct buf buckets = {0};
    struct buf stop = {0};
    struct rec_gossip_note note = archive_describe(node, &buckets, &stop);
    const struct split_disk disk = datadir_measure_disk(node->config->dir);
    note.disk_free_bytes = disk.free_bytes;
    note.disk_size_bytes = disk.size_bytes;
    rec_pack_gossip_note(out, &note);
    buf_release(&stop);
    buf_release(&buckets);
}

void note_tell(struct node *node)
{
    struct node_child *netd = &node->children[0];
    struct buf note = {0};
    note_pack(node, &note);
    if (netd->link_up && !span_equal(buf_span(&note), buf_span(&node->told_note))) {
        msg_pack_node_note(link_outbox(netd->link),
                           &(struct msg_node_note){.note = buf_span(&note),
                                                   .is_urgent = archive_stop_is_asked(node) ||
                                                                archive_stop_wanted(node) != 0});
        node->told_note.len = 0;
        buf_append_span(&node->told_note, buf_span(&note));
    }
    buf_release(&note);
}

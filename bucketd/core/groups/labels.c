/* The list is an array, searched by bisection. labels_add doesn't check for duplicates. */
#include "bucketd/core/groups/labels.h"

static int label_compare(const struct label *a, const struct label *b)
{
    int order = span_compare(a->key, b->key);
    return order != 0 ? order : span_compare(a->name, b->name);
}

size_t labels_seek(const struct buf *list, const struct label *label)
{
    size_t low = 0, high = BUF_COUNT(struct label *, list);
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (label_compare(BUF_ITEMS(struct label *, list)[middle], label) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

void *labels_find(const struct buf *list, const struct label *label)
{
    const size_t i = labels_seek(list, label);
    struct label *found =
        i < BUF_COUNT(struct label *, list) ? BUF_ITEMS(struct label *, list)[i] : NULL;
    return found != NULL && label_compare(found, label) == 0 ? found : NULL;
}

void labels_add(struct buf *list, struct label *label)
{
    size_t i = labels_seek(list, label), behind = list->len - i * sizeof(struct label *);
    BUF_PUSH(struct label *, list, NULL);
    struct label **at = BUF_ITEMS(struct label *, list) + i;
    memmove((void *)(at + 1), (void *)at, behind);
    *at = label;
}

void labels_remove(struct buf *list, const struct label *label)
{
    size_t i = labels_seek(list, label);
    struct label **at = BUF_ITEMS(struct label *, list) + i;
    list->len -= sizeof(struct label *);
    memmove((void *)at, (void *)(at + 1), list->len - i * sizeof(struct label *));
}

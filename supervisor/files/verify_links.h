/* Finds the symbolic links that lead out of a bucket's directory. The command line can follow them,
 * but the bucket's process can't, since its sandbox allows only that directory. */
#pragma once

/* Calls on_link with the path of each. The bucket's directory itself may be a link. */
void verify_links(const char *bucket_dir, void (*on_link)(void *ctx, const char *path), void *ctx);

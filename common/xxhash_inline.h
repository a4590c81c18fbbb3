/* xxhash, compiled into the including file. For the hashes of every append: without the call into
 * the library, and with lengths that are known, they are cheaper. Builds for debugging keep
 * the library, whose code stays fast. */
#pragma once

#if defined(__OPTIMIZE__) && !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
#define XXH_INLINE_ALL
#endif
#include <xxhash.h>

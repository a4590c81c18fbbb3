/* Inlines xxhash into the including file, for the hashes that every append computes. That saves the
 * call, and lets the compiler use constant lengths. Unoptimised and sanitizer builds call the
 * library instead, whose code is still optimised. */
#pragma once

#if defined(__OPTIMIZE__) && !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
#define XXH_INLINE_ALL
#endif
#include <xxhash.h>

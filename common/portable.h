/* Lets the tarball's statically linked programs run on any Linux: it keeps them from loading the
 * host's NSS and OpenSSL modules, and finds the host's CA certificates.
 *
 * Nothing calls portable_start. A program that is linked with --undefined=portable_start runs it
 * before main, and other programs don't contain it. */
#pragma once

void portable_start(void);

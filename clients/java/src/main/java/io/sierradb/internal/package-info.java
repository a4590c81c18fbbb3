/** Has what the client shares with its codecs and hooks. Applications must not use it. */
package io.sierradb.internal;

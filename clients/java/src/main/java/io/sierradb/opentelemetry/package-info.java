/** Traces the client's calls and handlers. */
@NullMarked
package io.sierradb.opentelemetry;

import org.jspecify.annotations.NullMarked;

/** Stores events as JSON. */
@NullMarked
package io.sierradb.jackson;

import org.jspecify.annotations.NullMarked;

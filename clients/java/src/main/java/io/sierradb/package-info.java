/** The client for SierraDB. Begin with {@link io.sierradb.Client}. */
@NullMarked
package io.sierradb;

import org.jspecify.annotations.NullMarked;

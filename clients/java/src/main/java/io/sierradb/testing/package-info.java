/** Runs SierraDB in an application's tests. */
@NullMarked
package io.sierradb.testing;

import org.jspecify.annotations.NullMarked;

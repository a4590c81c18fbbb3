package io.sierradb;

/**
 * The result of an erasure, which removes the content of a stream's events for good. The count is
 * that of the erased events, and 0 may mean a mistyped name.
 *
 * <p>The receipt is the number of the erasure's entry in the server's log, or 0 if there is nothing
 * to wait for. {@code Client.waitUntilGone} waits until content up to that entry has left all
 * disks. So within one log, the higher of two receipts covers the other.
 */
public record Erased(String stream, long count, long receipt) {
  Erased plus(long moreEvents, long otherReceipt) {
    return new Erased(stream, count + moreEvents, Math.max(receipt, otherReceipt));
  }
}

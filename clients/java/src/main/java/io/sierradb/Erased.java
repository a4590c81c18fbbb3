package io.sierradb;

/**
 * What an erasure has done. A count of 0 may mean a mistyped name. The receipt is for {@code
 * Client.waitUntilGone}. Within a partition, a later receipt covers the earlier ones.
 */
public record Erased(String stream, long count, long receipt) {
  Erased plus(long moreEvents, long otherReceipt) {
    return new Erased(stream, count + moreEvents, Math.max(receipt, otherReceipt));
  }
}

package io.sierradb;

import java.util.List;

/**
 * The result of an append or a decision: the stored events, their versions, and a position in the
 * global order. A read model has the events once its batch has reached that position. A repeated
 * command has neither events nor versions, and the position at which it was recorded.
 */
public record Outcome<E>(
    List<NewEvent<? extends E>> events, List<Long> versions, long position, boolean isRepeat) {}

package io.sierradb;

import java.util.List;

/**
 * What was stored. A read model has it once its batch has reached the position. A repeated command
 * has neither events nor versions, and the position at which it was recorded.
 */
public record Outcome<E>(
    List<NewEvent<? extends E>> events, List<Long> versions, long position, boolean isRepeat) {}

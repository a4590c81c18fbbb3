package io.sierradb;

import java.util.List;

/**
 * The result of {@code append} or {@code decide}: the stored events, their versions, and a position
 * in the global order. A read model has the events once its projection has read up to that
 * position. A command is a repeat if the server has recorded its id before. It then has neither
 * events nor versions, but the position of its first reply, or a later one if that can't be found.
 */
public record Outcome<E>(
    List<NewEvent<? extends E>> events, List<Long> versions, long position, boolean isRepeat) {}

package io.sierradb;

import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.function.Supplier;

/** Iterates over the items of pages, which are fetched on demand until there is none. */
final class Pages<T> implements Iterator<T> {
  private final Supplier<Optional<List<T>>> fetch;
  private Iterator<T> page = Collections.emptyIterator();
  private boolean hasEnded;

  Pages(Supplier<Optional<List<T>>> fetch) {
    this.fetch = fetch;
  }

  @Override
  public boolean hasNext() {
    while (!hasEnded && !page.hasNext()) {
      fetch.get().ifPresentOrElse(items -> page = items.iterator(), () -> hasEnded = true);
    }
    return !hasEnded;
  }

  @Override
  public T next() {
    if (!hasNext()) {
      throw new NoSuchElementException();
    }
    return page.next();
  }
}

// Turns a generator of pages into one of their items, and hands out the current page's items without resuming it.
//
// A `yield` of an asynchronous generator takes several promises, which a long read would pay for each event. The
// result is still a real generator. That serves every call which needs a new page, or must queue behind another call.

/** An error of `convert` ends the generator, as if that had thrown it. */
export function flatten<A, B>(pages: AsyncIterable<A[]>, convert: (item: A) => B): AsyncGenerator<B, void> {
  let page: A[] = [];
  let at = 0;
  let pending = 0;

  async function* generate(): AsyncGenerator<B, void> {
    try {
      for await (page of pages) {
        for (at = 0; at < page.length;) yield convert(page[at++] as A);
      }
    } finally {
      page = [];
    }
  }

  const generator = generate();
  const { next, return: finish, throw: fail } = generator;
  // The caller gets the generator's own promise. A derived one would settle later, so that an item could overtake it.
  const queue = <T>(call: Promise<T>) => {
    const settle = () => pending--;
    pending++;
    call.then(settle, settle);
    return call;
  };
  generator.return = (value) => queue(finish.call(generator, value));
  generator.throw = (error) => queue(fail.call(generator, error));
  generator.next = () => {
    if (pending || at >= page.length) return queue(next.call(generator));
    try {
      return Promise.resolve({ value: convert(page[at++] as A), done: false });
    } catch (error) {
      return generator.throw(error);
    }
  };
  return generator;
}

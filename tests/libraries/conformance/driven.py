"""Wraps Python's AsyncClient in the interface of the blocking Client, so that one test or driver serves both.

Each method call runs on an event loop in a background thread, and is waited for. A function among the arguments, such
as a decision, is a blocking one: it runs in a further thread, with a view whose reads go back to the loop."""

import asyncio
import inspect
import threading
from concurrent.futures import ThreadPoolExecutor

from sierradb import AsyncClient
from support.timing import DEADLINE_S


class Driven:
    """An AsyncClient behind the blocking interface, with its loop in a thread. Functions run in further threads."""

    def __init__(self, *urls, **options):
        self.client, self.loop = AsyncClient(*urls, **options), asyncio.new_event_loop()
        self.loop.set_default_executor(ThreadPoolExecutor(1000))  # one for each call, as with the blocking client
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def wait(self, value):
        if inspect.isasyncgen(value):
            return iter(lambda: self.wait(anext(value, None)), None)

        async def finish():
            return await value

        return asyncio.run_coroutine_threadsafe(finish(), self.loop).result(DEADLINE_S)

    def threaded(self, function):
        class View:
            def __init__(view, inner):
                view.read = lambda *args, **options: self.wait(inner.read(*args, **options))
                view.fold = lambda *args, **options: self.wait(inner.fold(*args, **options))
                view.is_stopping = inner.is_stopping

        return lambda inner, *args: asyncio.to_thread(function, View(inner), *args)

    def __getattr__(self, name):
        def call(*args, **options):
            args = [self.threaded(arg) if inspect.isfunction(arg) else arg for arg in args]
            return self.wait(getattr(self.client, name)(*args, **options))

        return call

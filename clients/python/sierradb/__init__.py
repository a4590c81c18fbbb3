"""A client for SierraDB. `Client` blocks, and `AsyncClient` has the same methods for asyncio."""

from .asynchronous import AsyncClient, AsyncView
from .blocking import Client, View
from .errors import ConflictError, Error, RefusedError, UnavailableError, UnknownOutcomeError
from .model import Batch, Erasure, Event, Group, NewEvent, Outcome, Query

__all__ = [
    "AsyncClient",
    "AsyncView",
    "Batch",
    "Client",
    "ConflictError",
    "Erasure",
    "Error",
    "Event",
    "Group",
    "NewEvent",
    "Outcome",
    "Query",
    "RefusedError",
    "UnavailableError",
    "UnknownOutcomeError",
    "View",
]

"""A client for SierraDB. `Client` blocks, and `AsyncClient` has the same methods for asyncio."""

from .asynchronous import AsyncClient, AsyncView
from .blocking import Client, View
from .codec import Codec
from .errors import (
    ConflictError,
    DecodingError,
    Error,
    Park,
    RefusedError,
    RestoredError,
    RetryLater,
    UnavailableError,
    UnknownOutcomeError,
)
from .folding import Snapshots
from .hooks import Hooks
from .model import Batch, Erased, Erasure, Event, Group, NewEvent, Outcome, Query, Versions

__all__ = [
    "AsyncClient",
    "AsyncView",
    "Batch",
    "Client",
    "Codec",
    "ConflictError",
    "DecodingError",
    "Erased",
    "Erasure",
    "Error",
    "Event",
    "Group",
    "Hooks",
    "NewEvent",
    "Outcome",
    "Park",
    "Query",
    "RefusedError",
    "RestoredError",
    "RetryLater",
    "Snapshots",
    "UnavailableError",
    "UnknownOutcomeError",
    "Versions",
    "View",
]

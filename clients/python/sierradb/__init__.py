"""A client for SierraDB. `Client` blocks, and `AsyncClient` has the same methods for asyncio."""

from .asynchronous import AsyncClient, AsyncView
from .blocking import Client, View
from .codec import Codec
from .errors import (
    ConflictError,
    DecodingError,
    Error,
    ForgottenError,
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
from .model_watching import ModelStatus, ModelTimeoutError
from .personal import Personal
from .read_models import AsyncReadModel, ReadModel

__all__ = [
    "AsyncClient",
    "AsyncReadModel",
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
    "ForgottenError",
    "Group",
    "Hooks",
    "ModelStatus",
    "ModelTimeoutError",
    "NewEvent",
    "Outcome",
    "Park",
    "Personal",
    "Query",
    "ReadModel",
    "RefusedError",
    "RestoredError",
    "RetryLater",
    "Snapshots",
    "UnavailableError",
    "UnknownOutcomeError",
    "Versions",
    "View",
]

"""SierraDB as a persistence module of the eventsourcing library: PERSISTENCE_MODULE=eventsourcing_sierradb."""

from .factory import SierraDBFactory
from .recorders import (
    SierraDBAggregateRecorder,
    SierraDBApplicationRecorder,
    SierraDBProcessRecorder,
    SierraDBSnapshotRecorder,
    SierraDBTrackingRecorder,
)

__all__ = [
    "SierraDBAggregateRecorder",
    "SierraDBApplicationRecorder",
    "SierraDBFactory",
    "SierraDBProcessRecorder",
    "SierraDBSnapshotRecorder",
    "SierraDBTrackingRecorder",
]

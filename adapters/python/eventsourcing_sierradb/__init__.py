"""SierraDB as a persistence module of the eventsourcing library: PERSISTENCE_MODULE=eventsourcing_sierradb."""

from .erasures import ERASED_TOPIC, Erased
from .factory import SierraDBFactory
from .recorders import (
    SierraDBAggregateRecorder,
    SierraDBApplicationRecorder,
    SierraDBProcessRecorder,
    SierraDBSnapshotRecorder,
    SierraDBTrackingRecorder,
)

__all__ = [
    "ERASED_TOPIC",
    "Erased",
    "SierraDBAggregateRecorder",
    "SierraDBApplicationRecorder",
    "SierraDBFactory",
    "SierraDBProcessRecorder",
    "SierraDBSnapshotRecorder",
    "SierraDBTrackingRecorder",
]

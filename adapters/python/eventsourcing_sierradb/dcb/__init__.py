"""SierraDB for the library's Dynamic Consistency Boundaries: PERSISTENCE_MODULE=eventsourcing_sierradb.dcb."""

from .factory import SierraDBDCBFactory
from .recorder import SierraDBDCBRecorder

__all__ = ["SierraDBDCBFactory", "SierraDBDCBRecorder"]

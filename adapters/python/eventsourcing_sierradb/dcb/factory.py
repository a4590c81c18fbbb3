"""Builds the recorder for Dynamic Consistency Boundaries (DCB) from an application's environment variables."""

from eventsourcing.dcb.persistence import DCBInfrastructureFactory

from ..factory import SierraDBFactory
from ..recorders import SierraDBTrackingRecorder
from .recorder import SierraDBDCBRecorder


class SierraDBDCBFactory(SierraDBFactory, DCBInfrastructureFactory[SierraDBTrackingRecorder]):
    """Builds the other recorders too, so that one setting serves all applications and projections of a program."""

    def dcb_recorder(self) -> SierraDBDCBRecorder:
        return SierraDBDCBRecorder(self.datastore)

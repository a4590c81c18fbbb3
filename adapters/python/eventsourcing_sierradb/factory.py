"""Builds recorders from an application's environment variables. The eventsourcing library calls this factory.

A recorder is that library's interface to a database. All recorders of one factory share its Datastore, which has the
client and the application's name.

SIERRADB_URL has the nodes' URLs, separated by spaces. SIERRADB_PREFIX goes before the application's name, which is part
of each stream's name. SIERRADB_TIMEOUT is the number of seconds for which a request is retried."""

import math
from typing import Any

from eventsourcing.persistence import InfrastructureFactory, InfrastructureFactoryError, Mapper
from eventsourcing.utils import Environment, EnvType, resolve_topic

from .datastore import Datastore
from .erasures import with_erasures
from .recorders import (
    SierraDBAggregateRecorder,
    SierraDBApplicationRecorder,
    SierraDBProcessRecorder,
    SierraDBRecorder,
    SierraDBSnapshotRecorder,
    SierraDBTrackingRecorder,
)


class SierraDBFactory(InfrastructureFactory[SierraDBTrackingRecorder]):
    SIERRADB_URL = "SIERRADB_URL"
    SIERRADB_PREFIX = "SIERRADB_PREFIX"
    SIERRADB_TIMEOUT = "SIERRADB_TIMEOUT"

    def __init__(self, env: Environment | EnvType | None) -> None:
        super().__init__(env)
        urls = self.env.get(self.SIERRADB_URL, "").split()
        if not urls:
            keys = " or ".join(self.env.create_keys(self.SIERRADB_URL))
            raise OSError(f"Set {keys} to the address of SierraDB, such as redis://localhost:9090")
        name = self.env.get(self.SIERRADB_PREFIX, "") + (self.env.name or "Application")
        self.datastore = Datastore(urls, self._timeout_s(), name)

    def aggregate_recorder(self, purpose: str = "events") -> SierraDBAggregateRecorder:
        if purpose == "snapshots":
            return SierraDBSnapshotRecorder(self.datastore)
        return SierraDBAggregateRecorder(self.datastore)

    def application_recorder(self) -> SierraDBApplicationRecorder:
        return self._construct(SierraDBApplicationRecorder, self.APPLICATION_RECORDER_TOPIC)

    def process_recorder(self) -> SierraDBProcessRecorder:
        return self._construct(SierraDBProcessRecorder, self.PROCESS_RECORDER_TOPIC)

    def tracking_recorder(
        self, tracking_recorder_class: type[SierraDBTrackingRecorder] | None = None
    ) -> SierraDBTrackingRecorder:
        return self._construct(SierraDBTrackingRecorder, self.TRACKING_RECORDER_TOPIC, tracking_recorder_class)

    def mapper(self, *args: Any, **kwargs: Any) -> Mapper[Any]:
        """Returns the library's mapper, extended to decode the notifications that tell of erased events."""
        return with_erasures(super().mapper(*args, **kwargs))

    def close(self) -> None:
        self.datastore.client.close()

    def _construct[R: SierraDBRecorder](self, base: type[R], topic_key: str, chosen: type[R] | None = None) -> R:
        """Instantiates the chosen class, or else the one that the environment names, or else `base`."""
        topic = self.env.get(topic_key)
        recorder_class: type[R] = chosen or (resolve_topic(topic) if topic else base)
        if not issubclass(recorder_class, base):
            raise InfrastructureFactoryError(
                f"{recorder_class.__name__} is not a {base.__name__}. If it belongs to another database, name its "
                f"module in {self.env.create_keys(self.PERSISTENCE_MODULE)[0]}"
            )
        return recorder_class(self.datastore)

    def _timeout_s(self) -> float:
        text = self.env.get(self.SIERRADB_TIMEOUT) or "30"
        try:
            seconds = float(text)
        except ValueError:
            seconds = math.nan
        if not seconds >= 0:
            raise OSError(f"{self.SIERRADB_TIMEOUT} must be a number of seconds, such as 30, not {text!r}")
        return seconds

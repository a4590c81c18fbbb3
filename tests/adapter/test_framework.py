"""Runs the `eventsourcing` library's own test cases for a persistence module, unchanged, on SierraDB's adapter. Each
class inherits the cases, and only says how to make the object under test. Each test is a new tenant of a shared
store."""

import os

import eventsourcing_sierradb as sierradb
import pytest
from eventsourcing.dcb import tests as dcb
from eventsourcing.persistence import InfrastructureFactory
from eventsourcing.tests import application, persistence, projection
from eventsourcing.utils import Environment
from school import School

pytestmark = pytest.mark.usefixtures("env")


def slow(case):
    """Marks an inherited case, without marking the library's function for its other heirs."""

    @pytest.mark.slow
    def test(self):
        case(self)

    return test


class Recorders:
    def factory(self):
        factory = InfrastructureFactory.construct(Environment("Application", os.environ))
        self.addCleanup(factory.close)
        return factory


class TestAggregateRecorder(Recorders, persistence.AggregateRecorderTestCase):
    test_performance = slow(persistence.AggregateRecorderTestCase.test_performance)

    def create_recorder(self):
        return self.factory().aggregate_recorder()


class TestApplicationRecorder(Recorders, persistence.ApplicationRecorderTestCase):
    test_insert_subscribe = persistence.ApplicationRecorderTestCase.optional_test_insert_subscribe
    test_performance = slow(persistence.ApplicationRecorderTestCase.test_performance)
    test_concurrent_no_conflicts = slow(persistence.ApplicationRecorderTestCase.test_concurrent_no_conflicts)

    def create_recorder(self):
        return self.factory().application_recorder()


class TestTrackingRecorder(Recorders, persistence.TrackingRecorderTestCase):
    def create_recorder(self):
        return self.factory().tracking_recorder()


class TestProcessRecorder(Recorders, persistence.ProcessRecorderTestCase):
    test_performance = slow(persistence.ProcessRecorderTestCase.test_performance)

    def create_recorder(self):
        return self.factory().process_recorder()


class TestNonInterleaving(Recorders, persistence.NonInterleavingNotificationIDsBaseCase):
    def create_recorder(self):
        return self.factory().application_recorder()


class View(sierradb.SierraDBTrackingRecorder):
    pass


class TestFactory(persistence.InfrastructureFactoryTestCase):
    def setUp(self):
        self.env = Environment("Application", os.environ)
        super().setUp()

    def expected_factory_class(self):
        return sierradb.SierraDBFactory

    def expected_aggregate_recorder_class(self):
        return sierradb.SierraDBAggregateRecorder

    def expected_application_recorder_class(self):
        return sierradb.SierraDBApplicationRecorder

    def expected_tracking_recorder_class(self):
        return sierradb.SierraDBTrackingRecorder

    def expected_process_recorder_class(self):
        return sierradb.SierraDBProcessRecorder

    def tracking_recorder_subclass(self):
        return View


class TestExampleApplication(application.ExampleApplicationTestCase):
    expected_factory_topic = "eventsourcing_sierradb.factory:SierraDBFactory"


class TestApplication(application.ApplicationTestCase):
    # Each of these cases starts 100 threads.
    test_check_aggregate_fastforwarding_blocking = slow(
        application.ApplicationTestCase.test_check_aggregate_fastforwarding_blocking)
    test_check_aggregate_fastforwarding_nonblocking = slow(
        application.ApplicationTestCase.test_check_aggregate_fastforwarding_nonblocking)


@pytest.mark.slow  # it allows each event only a second
class TestEventSourcedProjection(projection.EventSourcedProjectionTestCase):
    pass


@pytest.mark.usefixtures("dcb_env")
class TestDCBRecorder(dcb.DCBRecorderTestCase):
    def test_append_read(self):
        with School() as school:
            self._test_append_read(school.recorder)

    @pytest.mark.slow  # it waits half a second for nothing, and allows the event only a second
    def test_append_subscribe(self):
        with School() as school:
            self._test_append_subscribe(school.recorder)

"""The failures of the product's model test. The test checks four promises: nothing is lost, erased content is gone,
limits hold, and everything that was begun ends. Each Fault is a way to break one, and `expect` raises it as Broken.

A trim removes a stream's oldest events, and with ACKED only those that all consumer groups have finished. An erasure
destroys events' content. A schedule is an event that the server appends again when it is due. A guard is a condition of
a commit. Sorted runs are merged copies of a log's full files, and a split multiplies the shards."""

import enum


class Fault(enum.Enum):
    # Nothing is lost.
    NOT_STORED = "an acknowledged event isn't in the log"
    TRIMMED = "an event was trimmed that no request or retention covers"
    TRIMMED_YOUNG = "retention by age has trimmed an event that is younger"
    TRIMMED_NEEDED = "ACKED has removed an event that a group needs"
    TRIMMED_SCHEDULE = "ACKED has removed a schedule that waits"
    CHANGED = "a read has other content than the append"
    NOT_READ = "a read lacks an event"
    NOT_COPIED = "a copy lacks an event"
    RESTORE_UNNOTICED = "a projection goes on with events that a restore has lost"
    VALUE_LOST = "a personal value doesn't read back, although its subject isn't forgotten"
    # Gone is gone.
    NOT_FORGOTTEN = "a subject that was forgotten has a value, or isn't reported"
    STORED_PLAIN = "a personal value is stored without its encryption"
    ERASED_IS_READ = "a read shows erased content"
    ERASED_ON_DISK = "a file has content that is reported as gone"
    PERSON_ON_DISK = "a file has content of a tag that was erased as the manual says"
    ERASURE_NOT_REPEATED = "erasures that are repeated after a restore or in a copy leave content"
    FORBIDDEN_IS_READ = "a user has read an event without the permission"
    # Limits hold.
    STORED_TWICE = "the log has an event that no acknowledged append or schedule accounts for"
    SECOND_STORE = "a node without the store's data serves another store in its place"
    CHAIN_BROKEN = "an append of a chain is stored after an earlier one has failed"
    COMMAND_TWICE = "a request or a command that was stored isn't recognised"
    GUARD_IGNORED = "a request is committed although a guard doesn't hold"
    OVERTAKEN = "a command has taken effect before an earlier one of its connection"
    PERMISSIONS_DIFFER = "the server, ACL DRYRUN and the manual differ on a permission"
    READ_TWICE = "a reader got an event again, or out of order"
    NOT_ITS_EVENT = "a group or a reader got an event that its key doesn't cover"
    FIRED_EARLY = "a schedule has fired before it was due"
    DELIVERED_TOO_OFTEN = "an event was delivered beyond the group's limit"
    DELIVERED_AFTER_ACK = "an acknowledged event was delivered again"
    # It ends.
    NEVER_FIRES = "a schedule that is due doesn't fire"
    NEVER_DRAINS = "a group doesn't get all its events"
    GROUP_IS_FULL = "a group refuses reads although it has few unfinished events"
    NEVER_GONE = "an erasure doesn't leave the disks"
    NEVER_EXPIRES = "retention by age keeps an event far longer"
    NOT_RESCUED = "after a loss, something that is intact doesn't work"
    NEVER_MERGED = "sealed segments don't get into sorted runs"
    NEVER_MOVED = "replicas don't reach their nodes"
    NOT_SPLIT = "a split doesn't end, or not as the operator was told"
    ENDED_BY_SWITCH = "a node has exited at the switch of a split"
    REFUSED = "a valid request is refused, or gets no reply"
    CRASHED = "a process has crashed, or its files are corrupt"


# Faults of the product that aren't fixed yet, each with a text of its failure's message. An example that meets one ends
# there, and doesn't fail.
KNOWN: list[tuple[Fault, str]] = []


class Broken(AssertionError):
    def __init__(self, fault: Fault, detail: str) -> None:
        super().__init__(f"{fault.value}: {detail}")
        self.fault = fault

    @property
    def is_known(self) -> bool:
        return any(fault is self.fault and text in str(self) for fault, text in KNOWN)


def expect(holds: object, fault: Fault, detail: object) -> None:
    if not holds:
        raise Broken(fault, str(detail))

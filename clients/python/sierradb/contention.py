"""Makes the commands of one client take turns on a stream or a query that has caused a conflict.

A command is one call of `decide`: it reads sources (streams or queries), appends, and is retried after a conflict.

1. A command that is tried again finds out what has changed: a source has other events than in its last try.
2. It marks that source as contended, waits for its turn there, and keeps both until it ends.
3. While a source is marked, new commands wait for their turn too, before they read it.

So commands without a conflict run side by side. Turns only save tries, since the server checks each append. A command
therefore takes at most one, and stops waiting if its queue stands still, as it does for a command within a command.

A Seat joins the fair semaphore of a key, which exists in `Queues.by_key` only while somebody holds it. A mark is a seat
in a semaphore without a limit, and a turn is the only seat of another one."""

import math
import time
from collections.abc import Hashable

from .effects import Operation
from .queues import Queues, Seat

# A command stops waiting if its queue admits no waiter for this long. `admitted` counts those admissions.
STALL_S = 1.0


class Contention:
    """Tracks the conflicts and the turn of one command, through all its tries."""

    def __init__(self, queues: Queues, deadline: float) -> None:
        self._queues, self._deadline = queues, deadline
        self._seen: dict[Hashable, object] = {}
        self._mark: Seat | None = None
        self._turn: Seat | None = None
        self._has_ended = False

    def note(self, source: Hashable, last_event: object) -> None:
        """Records a read, and marks its source as contended if an earlier read saw another last event."""
        if self._seen.setdefault(source, last_event) != last_event and not self._mark and not self._has_ended:
            self._mark = Seat(self._queues, ("contended", source), math.inf)

    def has_turn(self) -> bool:
        """Returns True after `take_turn`. Another command may have just appended, perhaps through another node."""
        return self._turn is not None

    def needs_turn(self, source: Hashable) -> bool:
        """Tells whether the source is contended, and the command has taken no turn yet."""
        return ("contended", source) in self._queues.by_key and not self._turn and not self._has_ended

    def take_turn(self, source: Hashable) -> Operation[bool]:
        """Waits for the command's turn. Returns True if it had to wait, so that its reads there are outdated."""
        turn = self._turn = Seat(self._queues, ("turn", source))
        admitted = None
        while turn.waits() and turn.queue.admitted != admitted:
            admitted = turn.queue.admitted
            yield from turn.wait(min(time.monotonic() + STALL_S, self._deadline))
        return admitted is not None

    def end(self) -> None:
        """Gives up the mark and the turn. A view that outlives its command takes no further turn."""
        self._has_ended = True
        for seat in self._turn, self._mark:
            if seat:
                seat.leave()

"""Limits the time of a request that a call can do without, such as the read of a snapshot."""

import time

from .session import Session

OPTIONAL_SHARE = 0.25


def optional_deadline(session: Session, deadline: float | None) -> float:
    """Returns the deadline of such a request, which leaves most of the remaining time to the rest of the call."""
    now, deadline = time.monotonic(), deadline or session.deadline()
    return min(now + OPTIONAL_SHARE * (deadline - now), deadline)

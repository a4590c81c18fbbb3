"""The base of the benchmarks that fail if they miss a threshold. Two sides are measured in alternating rounds, so that
a change in the machine's speed affects both. Each result is printed and kept as a row, with whether it has met its
threshold. Nothing here fails a run: the calling benchmark does that, by the rows' "met"."""

import statistics
from collections.abc import Callable

from tests.bench import report

Rounds = tuple[list[float], list[float]]


class Thresholds:
    def __init__(self, rounds: int) -> None:
        self.rounds = rounds
        self.rows: list[dict[str, object]] = []

    def in_turns(self, ours: Callable[[], float], theirs: Callable[[], float]) -> Rounds:
        """Returns the results of both sides, each of which goes first in every other round."""
        found: Rounds = [], []
        for number in range(self.rounds):
            for side in number % 2, 1 - number % 2:
                found[side].append((ours, theirs)[side]())
        return found

    def tell(self, what: str, result: str, threshold: str, met: bool) -> None:
        print(f"{what}: {result} ({threshold}){'' if met else '   MISSED'}", flush=True)
        self.rows.append({"what": what, "result": result, "threshold": threshold, "met": met})

    def tell_times(self, what: str, unit: str, found: Rounds, least: float = 0, most: float = 0) -> None:
        """Records the median of the rounds' ratios, ours divided by theirs (`report.paired`), and each side's median.

        The ratio must be at least `least`. If that is 0, which means not given, it must be at most `most` instead."""
        ours, theirs = (report.number(statistics.median(side)) for side in found)
        times = report.paired(*found)
        threshold, met = (f"at least {least:g}", times >= least) if least else (f"at most {most:g}", times <= most)
        self.tell(what, f"{ours} against {theirs} {unit}: {times:.2f} times", f"{threshold} times", met)

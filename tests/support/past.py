"""Writes the file `figures`, in which a node keeps the history of its metrics for the console's charts, for tests that
can't wait for a week.

The layout is that of webd/past.h: a ring of slots for each of the last hour, day and week, and then the marks, which
are texts with a time. Each slot and mark begins with the CRC-32C of its rest."""

import os
import struct
from collections.abc import Callable
from typing import NamedTuple

# The first slot, how many there are, and the milliseconds of each.
PERIODS = {"hour": (0, 360, 10_000), "day": (360, 288, 300_000), "week": (648, 336, 1_800_000)}
# A slot has 43 numbers of 8 bytes: the CRC, its time, its duration, four figures, and two histograms of 18 ranges. The
# three rings have 984 slots.
SLOT_BYTES, MARK_BYTES, RANGES = 344, 64, 18
MARKS_AT = 984 * SLOT_BYTES
FILE_BYTES = MARKS_AT + 256 * MARK_BYTES


class Figures(NamedTuple):
    """`appended` and `read` are events per second. The times are counts for the ranges of a latency histogram."""

    appended: float = 0
    read: float = 0
    disk_free: int = 1 << 40
    stored: int = 0
    append_times: tuple[int, ...] = ()
    read_times: tuple[int, ...] = ()


def crc_table() -> list[int]:
    table = list(range(256))
    for _ in range(8):
        table = [value >> 1 ^ 0x82F63B78 * (value & 1) for value in table]
    return table


TABLE = crc_table()


def with_crc(content: bytes) -> bytes:
    crc = 0xFFFFFFFF
    for byte in content:
        crc = crc >> 8 ^ TABLE[(crc ^ byte) & 255]
    return struct.pack("<Q", crc ^ 0xFFFFFFFF) + content


def offset(period: str, at_ms: int) -> int:
    first, count, step = PERIODS[period]
    return (first + at_ms // step % count) * SLOT_BYTES


def write(directory: str, from_ms: int, to_ms: int, figures: Callable[[int], Figures | None],
          marks: dict[int, str]) -> None:
    """Writes the file as a node would have that ran in this time. `figures(ms)` is None where the node didn't run."""
    content = bytearray(FILE_BYTES)
    for period, (_, count, step) in PERIODS.items():
        for at in range(max(from_ms // step, to_ms // step - count) * step, to_ms - step, step):
            if (one := figures(at)) is not None:
                times = [n for counts in (one.append_times, one.read_times) for n in (*counts, *[0] * RANGES)[:RANGES]]
                numbers = [at, step, round(one.appended * step / 1000), round(one.read * step / 1000), one.disk_free,
                           one.stored, *times]
                place = offset(period, at)
                content[place:place + SLOT_BYTES] = with_crc(struct.pack(f"<{len(numbers)}Q", *numbers))
    for i, (at, text) in enumerate(marks.items()):
        place = MARKS_AT + i * MARK_BYTES
        content[place:place + MARK_BYTES] = with_crc(struct.pack("<Q48s", at, text.encode()))
    with open(os.path.join(directory, "figures"), "wb") as file:
        file.write(content)

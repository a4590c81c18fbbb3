"""Projections in the product's model test: readers that resume from the checkpoint of ESCAN, which also tells the
server which history they have read. After a restore, each must be exact, or be told from where to rebuild.

A projection pages through ESCAN and remembers the positions that it has got. It must get no event twice, miss none that
isn't deleted, and hold none that a restore has lost. RESTORED is accepted only on its first request after a restore.
The projection then forgets all events after the checkpoint that the error names.

A position is an event's number in the order of all events, and a checkpoint is POSITION@HISTORY. DELETIONS adds the
records of deletions to the pages, and WHOLE ends them between transactions. `judged` checks each event's content
against the model, and that the key selects it. `expect(condition, fault, text)` fails the test unless the condition
holds."""

from dataclasses import dataclass, field

from support.resp import Error

from .broken import Fault, expect
from .history import World
from .model import Selection
from .readers import FIELDS, PAGE, judged, of_fields


@dataclass
class Projection:
    """One reader.

    `positions` are those of the events that it has got, or has rightly missed. `restores` is the number of restores
    before its last request."""

    of: Selection
    checkpoint: bytes = b"0"
    positions: set[int] = field(default_factory=set)
    restores: int = 0


def catch_up(world: World, projection: Projection, is_whole: bool) -> None:
    of, restores, has_more = projection.of, world.store.site.happened["restores"], True
    wanted, how = world.model.selected(of), f"the projection of {of}"
    while has_more:
        page = world.store.ask("ESCAN", of.key, "-", "+", "AFTER", projection.checkpoint, "COUNT", PAGE, "DELETIONS",
                               *["WHOLE"] * is_whole, *FIELDS, *of.filter(),
                               may_fail=("RESTORED",) * (restores > projection.restores))
        projection.restores = restores
        if isinstance(page, Error):
            world.store.site.happened["refused checkpoints"] += 1
            projection.checkpoint = page.split()[1]
            projection.positions = {one for one in projection.positions if one <= int(projection.checkpoint)}
            continue
        for event in judged(world, [of_fields(world, values) for values in page["events"]], how, of):
            expect(event.position not in projection.positions, Fault.READ_TWICE, f"{event}, by {how}")
            projection.positions.add(event.position)
        projection.checkpoint, has_more = page["checkpoint"], page["has_more"]
    missing = [event for event in wanted if event.is_promised and event.position not in projection.positions]
    expect(not missing, Fault.NOT_READ, f"{missing[:3]}, by {how}")
    lost = projection.positions - {event.position for log in world.model.logs for event in log}
    expect(not lost, Fault.RESTORE_UNNOTICED, f"{how} has {sorted(lost)[:3]}")
    reached = int(projection.checkpoint.partition(b"@")[0])
    projection.positions.update(event.position for event in wanted if event.position <= reached)

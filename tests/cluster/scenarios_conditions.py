"""Conditions (docs/tags.md): deciders compete for few tags (deciders_load.py) while processes fail."""

from deciders_checker import Checker, blind_spots
from deciders_load import DecidersLoad
from ordered_load import RESTLESS, shake
from scenario import scenario
from scenarios_transactions import LIGHT
from trial import Trial

DECIDERS = {"clocks": True, "config": RESTLESS | {"segment.size_bytes": 262144}, **LIGHT}


def run_deciders(trial: Trial) -> None:
    """On any number of nodes."""
    with DecidersLoad(trial.cluster.nodes, trial.seed) as load:
        trial.say(shake(trial.cluster, load, trial.rounds(6, 100), trial.seed))
        history = load.finish()
    trial.say(load.summary())
    trial.healed()
    trial.finish()
    violations = list(Checker(history).violations())
    trial.expect(not violations, f"{len(violations)} violations: {violations[:5]}")
    missed = list(blind_spots(history))
    trial.expect(not missed, f"the checker doesn't find: {missed}")


@scenario(**DECIDERS)
def deciders_faults(trial: Trial) -> None:
    """Each decision is stored once or refused for a match, while each kind of process is killed or paused"""
    run_deciders(trial)


@scenario(nodes=1, **DECIDERS)
def deciders_single(trial: Trial) -> None:
    """The same deciders on a single node"""
    run_deciders(trial)

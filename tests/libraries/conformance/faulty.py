"""Dumps and loads the state of the driver's fold, a list of payloads, and goes wrong where a payload asks for it.

The driver uses these functions for the schema "faulty". The drivers of the other libraries have the same ones."""


def dump(state):
    """Raises for "undumpable", also empties its argument for "spoiled", recurses for "endless", and omits "lossy"."""
    if "spoiled" in state:
        state.clear()
        raise RuntimeError("spoiled")
    if "undumpable" in state:
        raise RuntimeError("undumpable")
    return dump(state) if "endless" in state else [text for text in state if text != "lossy"]


def load(_, stored):
    """Raises for "unloadable". It checks nothing else, so the fold may get a state that isn't a list."""
    if stored and "unloadable" in stored:
        raise RuntimeError("unloadable")
    return stored

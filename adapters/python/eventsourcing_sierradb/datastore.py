"""An application's place in SierraDB: one partition key, and the names of its streams."""

from urllib.parse import quote, unquote
from uuid import UUID, uuid5

from .client import Client

# A stream's partition key is the UUID of its hash tag in this namespace.
PARTITION_KEYS = UUID("219bd637-e279-53e9-9e2b-eabe5d9120cc")
# The type of the placeholder that an erased event leaves.
ERASED = b"$erased"
# Events per request, where the number that is needed isn't known.
PAGE_EVENTS = 1000
# How long a subscription's read blocks, and so how long it can take to notice stop().
BLOCK_MS = 250


class Datastore:
    """All streams of an application share a hash tag, so a save is one atomic append."""

    def __init__(self, client: Client, name: str) -> None:
        self.client = client
        self.hash_tag = "{" + escape(name) + "}"
        self.partition_key = str(uuid5(PARTITION_KEYS, escape(name)))

    def stream(self, kind: str, name: UUID | str) -> str:
        return f"{kind}-{escape(str(name))}{self.hash_tag}"

    def pattern(self, kind: str) -> str:
        return f"{kind}-*{self.hash_tag}"

    def name_in(self, stream: str) -> str:
        """The name that was given to `stream`."""
        return unquote(stream.partition("-")[2].removesuffix(self.hash_tag))


def escape(name: str) -> str:
    """Braces would change the partition key, and wildcards or spaces the meaning of a pattern."""
    return quote(name, safe=":/@")

"""Each error says what has become of the append."""


class Error(Exception):
    """The base of all the others."""


class ConflictError(Error):
    """A stream isn't at the expected version, or a condition has a match. Nothing was stored."""


class UnavailableError(Error):
    """No node could serve the request before the deadline. Nothing was stored, so try again later."""


class UnknownOutcomeError(Error):
    """The deadline has passed, and the append may be stored. Repeat it with the same key or command id."""

    key: str | None = None  # of `append`: the caller's, or the one that it has generated


class RefusedError(Error):
    """The server has refused the request for another reason, which a retry won't change. Nothing was stored."""

    def __init__(self, code: str, text: str, address: str) -> None:
        super().__init__(code, text, address)
        self.code, self.text, self.address = code, text, address

    def __str__(self) -> str:
        return f"{self.code} {self.text}"

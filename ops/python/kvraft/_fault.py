"""An injected fault."""

from typing import Self

from ._kvctl import Kvctl, KvctlError, millis


class Fault:
    """A fault that has begun. In a `with` statement, it is healed at the end."""

    def __init__(self, kvctl: Kvctl, *arguments: object, seconds: float | None) -> None:
        duration = [] if seconds is None else [f"--for={millis(seconds)}"]
        self.id = int(kvctl.text("--output=name", "chaos", *arguments, *duration))
        self._kvctl = kvctl

    @property
    def fired(self) -> int:
        """The number of calls, watches or connections of clients that the fault has affected."""
        parts = self._kvctl.json("chaos", "status")["client_faults"]
        return sum(part["fired"] for part in parts if part["id"] == self.id)

    def wait(self, times: int = 1, *, ended: bool = False, timeout: float = 30) -> None:
        """Waits until a fault of a client has fired `times` times, and optionally has ended."""
        options = [f"--fired={times}", f"--timeout={millis(timeout)}", *["--ended"] * ended]
        self._kvctl.text("chaos", "wait", self.id, *options)

    def heal(self) -> None:
        """Ends the fault, unless it has ended by itself."""
        try:
            self._kvctl.text("chaos", "heal", self.id)
        except KvctlError:
            if str(self.id) in self._kvctl.text("chaos", "status", "--output=name").split():
                raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.heal()

"""Save an agent's state so that it survives restarts, and keep the agent running if saving fails."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from vicinal.node._driver.store import Store, StoredState

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId


class RecoveryStorage:
    """A wrapper around an agent's optional crash-recovery storage. It stops writing after the first I/O
    error.

    Args:
        agent: the agent's id, for the failure message.
        store: the store, or None to keep nothing.
    Attributes:
        failure: a description of the store's failure, or None.
        kept: whether the agent has a store.
    """

    def __init__(self, agent: AgentId, store: Store | None) -> None:
        self.failure: str | None = None
        self.kept = store is not None
        self._agent = agent
        self._store = store

    def __bool__(self) -> bool:
        """Return whether the agent has storage for crash recovery."""
        return self.kept

    def load_and_start_incarnation(
        self, incarnation: int, incarnation_if_state_lost: int
    ) -> tuple[int, StoredState | None]:
        """Load the state saved before a restart. Also choose and save this process's incarnation number,
        which grows each time the agent starts.

        Args:
            incarnation: the lowest incarnation number to use.
            incarnation_if_state_lost: the number to use if the store records no earlier incarnation.
        Returns:
            The incarnation number, and the stored state or None if it is missing or unreadable.
        """
        if self._store is None:
            return max(incarnation, incarnation_if_state_lost), None
        try:
            last, stored = self._store.load()
        except OSError as error:
            last = -1
            stored = None
            self._record_failure(error)
        number = max(incarnation, last + 1 if last >= 0 else incarnation_if_state_lost)
        self.save_incarnation(number)
        if not number:
            # Save an empty state at the first start, so that after a restart the agent can distinguish
            # "nothing sent yet" from "state lost".
            self.replace_saved_state(StoredState())
        return number, stored

    def save_incarnation(self, number: int) -> None:
        """Save the agent's incarnation number, which grows each time the agent restarts."""
        self._write_unless_failed(lambda store: store.begin(number))

    def replace_saved_state(self, saved: StoredState) -> None:
        """Replace the agent's saved snapshot and message log with this state."""
        self._write_unless_failed(lambda store: store.reset(saved))

    def log_messages(self, payloads: Sequence[bytes]) -> None:
        """Append received messages to the crash-recovery log, and return once they are written."""
        self._write_unless_failed(lambda store: store.append(payloads))

    def _write_unless_failed(self, action: Callable[[Store], None]) -> None:
        """Apply a write operation to the agent's storage. If it raises an I/O error, record the error and
        skip all later operations.
        """
        if self._store is None or self.failure is not None:
            return
        try:
            action(self._store)
        except OSError as error:
            self._record_failure(error)

    def _record_failure(self, error: OSError) -> None:
        self.failure = f"agent {self._agent} is no longer durable: {error.strerror or error}"

"""The part of a virtual loop that stands in for a selector: it calls the callbacks of ready sockets."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from vicinal._explore.errors import is_verdict
from vicinal._explore.scheduling.loop import CallbackHandle, VirtualLoop
from vicinal._explore.scheduling.spins import name_callback

if TYPE_CHECKING:
    from vicinal._explore.interception.socket_table import SocketTable
    from vicinal._explore.programs.program import Program
    from vicinal._explore.scheduling.clock import VirtualClock

__tracebackhide__ = is_verdict


class PollingLoop(VirtualLoop):
    """A loop that polls the sockets in ``_watchers``. ``SocketLoop`` fills that, and sets ``sockets``.

    Attributes:
        program: the latest that ``run_program`` has started in this agent.
    """

    sockets: SocketTable

    def __init__(self, clock: VirtualClock, on_timer: Callable[[], None], rate: float, seed: str) -> None:
        super().__init__(clock, on_timer, rate, seed)
        self.program: Program | None = None
        self._watchers: dict[tuple[int, bool], CallbackHandle] = {}  # by descriptor, and whether for writing
        self._polled: set[tuple[int, bool]] = set()
        self._idle_writers: list[int] = []  # their descriptors; see `_call_writer`

    def run_ready(self, after_each: Callable[[], None] | None = None) -> None:
        before = self.callbacks_run
        while self._idle_writers and self.ready:
            self.poll_soon(self._idle_writers.pop())
        super().run_ready(after_each)
        self.sockets.collector.count_callbacks(self.callbacks_run - before)

    def describe_callback(self, handle: CallbackHandle) -> str | None:
        if handle.callback == self._poll_in_next_turn:
            return None
        if handle.callback != self._poll:
            return super().describe_callback(handle)
        key: Any = handle.args
        if key not in self._watchers:
            return None
        _, writing = key
        state, remedy = ("writing", "remove_writer") if writing else ("reading", "remove_reader")
        return (
            f"{name_callback(self._watchers[key].callback)}, because its socket stays ready for {state}. "
            f"A real loop would go on, but keep a core busy; call loop.{remedy} while there is nothing to do"
        )

    def poll_soon(self, descriptor: int) -> None:
        """Run the callbacks of a socket if it is ready. As with a selector, earlier callbacks go first."""
        if self.program is not None:
            self.program.poll_soon(descriptor)
        for key in ((descriptor, False), (descriptor, True)):
            if key in self._watchers and key not in self._polled and self._is_ready(*key):
                self._polled.add(key)
                self.call_soon(self._poll_in_next_turn, *key)

    def _poll_in_next_turn(self, descriptor: int, writing: bool) -> None:
        self.call_soon(self._poll, descriptor, writing)

    def _order_as_after_slow_callback(self) -> None:
        """Serve the sockets that have become ready in this very turn, after the unfinished work."""
        for handle in list(self.ready):
            if handle.callback == self._poll_in_next_turn:
                self.call_soon(self._poll, *handle.args)
                handle.cancel()
        super()._order_as_after_slow_callback()

    def _is_ready(self, descriptor: int, writing: bool) -> bool:
        sock = self.sockets.open.get(descriptor)
        return sock is not None and sock.is_ready(writing=writing)

    def _poll(self, descriptor: int, writing: bool) -> None:
        self._polled.remove((descriptor, writing))
        handle = self._watchers.get((descriptor, writing))
        if handle is not None and self._is_ready(descriptor, writing):
            assert handle.callback is not None
            if writing and self.sockets.open[descriptor].has_connected_by_blocking:
                self._call_writer(descriptor, handle)
                return
            handle.context.run(handle.callback)
            self.poll_soon(descriptor)

    def _call_writer(self, descriptor: int, handle: CallbackHandle) -> None:
        """Call a writer. If it writes nothing in an idle loop, let it rest until the agent's next step.

        Clients that connect in an executor can leave such a writer behind. A real loop calls it in every turn
        while time passes, which here would stop the clock. On other sockets that is reported as a spin.
        """
        assert handle.callback is not None
        sock = self.sockets.open[descriptor]
        writes_before = sock.writes
        handle.context.run(handle.callback)
        is_idle = sock.writes == writes_before and self._watchers.get((descriptor, True)) is handle
        if is_idle and all(map(self._is_poll_for_writing, self.ready)):
            self._idle_writers.append(descriptor)
        else:
            self.poll_soon(descriptor)

    def _is_poll_for_writing(self, handle: CallbackHandle) -> bool:
        return handle.callback in (self._poll, self._poll_in_next_turn) and bool(handle.args[1])

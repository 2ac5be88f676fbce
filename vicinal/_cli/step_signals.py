"""Let the signals of ``vicinal run`` end a step of the user's that never returns."""

import queue
import signal
import threading
from collections.abc import Callable
from types import CodeType, FrameType
from typing import Self

from vicinal._caller.threads.deadline import GRACE_SECONDS, STEP_DEADLINE, StepDeadline
from vicinal._caller.threads.stacks import find_step_below


class StepSignals:
    """A context in which a second signal interrupts the step. A first SIGTERM or SIGHUP is repeated for that.

    The handler may run inside a simulated agent, where it can neither start a thread nor read the clock. So a
    thread waits for the first signal from the beginning.

    Args:
        caller: the function inside which the main thread may run the user's code.
        send_signal: sends a signal to this process.
    """

    def __init__(self, caller: CodeType, send_signal: Callable[[int], None]) -> None:
        self._caller = caller
        self._send_signal = send_signal
        self._deadline = StepDeadline()
        self._signals: queue.SimpleQueue[int | None] = queue.SimpleQueue()
        self._repeater = threading.Thread(target=self._repeat_signal, name="vicinal-signals", daemon=True)

    def __enter__(self) -> Self:
        self._token = STEP_DEADLINE.set(self._deadline)
        self._repeater.start()
        return self

    def __exit__(self, *exception: object) -> None:
        self._signals.put(None)
        self._repeater.join()
        STEP_DEADLINE.reset(self._token)

    def handle_first(self, number: int) -> None:
        """Note the signal that has asked the run to stop."""
        if number != signal.SIGINT:
            self._signals.put(number)

    def handle_later(self, frame: FrameType | None) -> None:
        """Interrupt the step, in the agents' thread or in this one. ``frame`` is where the signal struck."""
        self._deadline.at = 0.0
        step = find_step_below(frame, self._caller)
        if step is not None and step.lines:
            raise KeyboardInterrupt(f"interrupted {step}")

    def _repeat_signal(self) -> None:
        if (number := self._signals.get()) is not None:
            self._deadline.shorten(GRACE_SECONDS)
            try:
                self._signals.get(timeout=GRACE_SECONDS)
            except queue.Empty:
                self._send_signal(number)

"""Name a step in lockstep or virtual time that outlasts ``synchrony.step_timeout``, and let it go on.

A second thread looks at the stack now and then, so the steps themselves cost nothing more.
"""

import contextlib
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from types import CodeType, FrameType

from vicinal._base.notice import Notice
from vicinal._caller.request.notices import WARN_AT_ONCE
from vicinal._caller.threads.stacks import find_step_below
from vicinal.node._user_code.source_files import is_vicinal_file

# The limit of a scenario that sets none, as in processes.
_DEFAULT_SECONDS = 60.0
# So a step is named at most a quarter of the limit too late.
_LOOKS_PER_TIMEOUT = 4


@contextlib.contextmanager
def watch_for_slow_step(
    timeout: float | None, engine: CodeType, warn: Callable[[str], None]
) -> Iterator[None]:
    """Give notice of the first slow step that this thread computes inside a call of ``engine``."""
    seconds = timeout or _DEFAULT_SECONDS
    thread = threading.get_ident()
    warn = WARN_AT_ONCE.get() or warn
    is_over = threading.Event()

    def watch() -> None:
        if step := _wait_for_slow_step(thread, engine, seconds, is_over):
            text = f"a step of {step} has taken more than {seconds:g} s (synchrony.step_timeout), and goes on"
            warn(Notice("slow", text))

    watcher = threading.Thread(target=watch, name="vicinal-slow-steps", daemon=True)
    with contextlib.suppress(RuntimeError):  # a limit on threads must not cost the run
        watcher.start()
    try:
        yield
    finally:
        is_over.set()
        if watcher.is_alive():
            watcher.join()


def _wait_for_slow_step(thread: int, engine: CodeType, seconds: float, is_over: threading.Event) -> str:
    """Describe the first step that takes so many seconds, or return "" if the run is over before."""
    known: list[FrameType] = []
    since = 0.0
    while not is_over.wait(seconds / _LOOKS_PER_TIMEOUT):
        innermost = sys._current_frames().get(thread)
        calls = _list_calls_into_step(innermost, engine)
        if calls != known:
            known = calls
            since = time.monotonic()
        elif calls and time.monotonic() - since >= seconds and (step := find_step_below(innermost, engine)):
            return str(step)
    return ""


def _list_calls_into_step(innermost: FrameType | None, engine: CodeType) -> list[FrameType]:
    """Return the frames from the engine to the first that is not vicinal's. They identify one step: a
    generator keeps its frame, but the function that resumes it has a new one in each round.

    The list is empty while a debugger waits for its user.
    """
    frames = [frame for frame, _ in traceback.walk_stack(innermost)] if innermost else []
    if any(frame.f_globals.get("__name__") == "bdb" for frame in frames):
        return []
    calls: list[FrameType] = []
    for frame in reversed(frames):
        if calls or frame.f_code is engine:
            calls.append(frame)
            if not is_vicinal_file(frame.f_code.co_filename):
                break
    return calls

"""The two ways in which a simulation of async agents fails."""

import functools
import os  # noqa: TC003 - for `get_type_hints`
import sys
import textwrap
from collections.abc import Sequence
from typing import Any

from vicinal._show.python_progress import in_notebook
from vicinal.errors import UserError, VicinalError
from vicinal.node._user_code.imports import import_object

_SAVE_PAGE = 'save_page("run.html")'
_GET_FAILURE = "import sys; failure = sys.last_value"


class Failure(AssertionError, VicinalError):
    """A condition does not hold, or an agent raised an exception or kept time from passing.

    Searches and simulations raise it, and so does ``vicinal.run`` for a condition that it was given. Its text
    gives the reason, a line that reproduces the failure, and the diagram.

    The diagram shows the faults, the last 40 different events, and the lost, late and held messages however
    early they were sent. Up to 40 more events surround these, but about ten precede the first of them. A note
    ``omitted`` stands for each gap. A single lost message may appear as a ``cut`` of a few nanoseconds. If a
    rate has disturbed many messages, it shows the longest delays and the rarest losses, which need not be the
    cause. With holds, shrinking usually finds the messages that are.

    It ends with a note ``failure`` over the agent whose step, background task or operation went wrong, and
    with the messages that were then still on their way, except over TCP. The operations that the reason names
    have the notes ``begins`` and ``ends``, and a row for each of their messages. Of more than 100 messages,
    each operation keeps its first and last ones.

    Attributes:
        check: the name of the condition, the class name of the agent's exception, ``"spin"``,
            ``"store"``, ``"shared-state"`` or ``"undecided"``.
        reason: what went wrong, in words.
        time: the virtual time of the failure, in seconds.
        seed: the seed of the run.
        faults: its ``[faults]`` table, as JSON data.
        digest: a hash of everything that happened until the failure.
        diagram: the last messages and faults, as a Mermaid sequence diagram.
        search_seed: the ``seed`` with which ``explore`` finds this failure, or None if it comes from
            elsewhere.
    """

    search_seed: int | None = None
    _waits = ""  # the lines of the text on converted data, and on where the unfinished agents wait
    _run_log: Sequence[str] = ()  # under pytest, what the run has logged
    _cause: tuple[float, str | None] | None = None  # the time and the agent at which the page opens
    _verdict = ""  # the text without the replay and the diagram, if one run has failed
    _drawn_in: int | None = None  # the number of the notebook's cell that has last drawn the diagram
    __slots__ = ("_setup", "_traced")  # so that `vars` holds only plain data

    def __init__(
        self,
        text: str,
        *,
        check: str,
        reason: str,
        time: float,
        seed: int,
        faults: dict[str, Any],
        digest: str | None = None,
        diagram: str = "",
    ) -> None:
        super().__init__(text)
        self.check = check
        self.reason = reason
        self.time = time
        self.seed = seed
        self.faults = faults
        self.digest = digest
        self.diagram = diagram
        self._replay_options: dict[str, Any] = {}  # what a ``Simulation`` needs beyond the search's arguments
        self._setup: Any = None  # the ``Setup`` with which a simulated run can be repeated
        self._traced: Any = None  # the ``TracedRun``, if the run had a trace

    def save_page(self, file: str | os.PathLike[str]) -> None:
        """Save one HTML file in which to step through the run that failed. It holds the messages and states.

        A simulated run is repeated with a trace, and must give the same digest.

        Raises:
            UserError: if the run had no trace and cannot be repeated, as in processes or after ``sim.kill``.
        """
        import_object("vicinal._explore.trace_page:save_failure_page")(self, file)

    def _repr_pretty_(self, printer: Any, cycle: bool) -> None:
        printer.text(self._describe_in_ipython())

    def _repr_markdown_(self) -> str:
        """Return the text for a notebook, which draws the diagram."""
        text = textwrap.indent(self._describe_in_ipython().replace(self.diagram, "").rstrip(), "    ")
        return f"{text}\n\n```mermaid\n{self.diagram}\n```" if self.diagram else text

    def _describe_in_ipython(self) -> str:
        """Return the text, with advice in terms of the user's variable that holds this failure."""
        names = (name for name, value in vars(sys.modules["__main__"]).items() if value is self)
        name = next((name for name in names if not name.startswith("_")), None)
        advice = f"{name}.{_SAVE_PAGE}" if name else f"call the failure's method {_SAVE_PAGE}"
        return _replace_advice(str(self), advice)

    def _render_traceback_(self) -> list[str]:
        """Return the traceback of a failure that IPython has not caught. A notebook draws the diagram."""
        ipython = sys.modules["IPython"]
        shell = ipython.get_ipython()
        text = "\n".join(shell.InteractiveTB.structured_traceback(type(self), self, self.__traceback__))
        if self.diagram and in_notebook():
            text = text.replace(self.diagram, "")
            if self._drawn_in != shell.execution_count:  # IPython asks twice, once for its history
                self._drawn_in = shell.execution_count
                drawing = {"text/vnd.mermaid": self.diagram, "text/plain": self.diagram}
                ipython.display.display(drawing, raw=True)
        # The advice must be one step: after a NameError for `failure`, `sys.last_value` would be that error.
        advised = _replace_advice(text, f"{_GET_FAILURE}; failure.{_SAVE_PAGE}")
        return [advised.rstrip()] if advised != text else [text.rstrip(), f"\nTo inspect it: {_GET_FAILURE}"]

    def __reduce__(self) -> tuple[Any, ...]:
        # Process pools pickle exceptions, and by default only the positional arguments survive.
        names = ("check", "reason", "time", "seed", "faults", "digest", "diagram")
        create = functools.partial(Failure, **{name: getattr(self, name) for name in names})
        return create, self.args, vars(self) | {"_traced": self._traced}  # no setup: it may hold a lambda


def advise_on_page(*, needs_trace: bool) -> str:
    """Return the line of a failure's text that says how to get its page."""
    first = "pass trace=True and " if needs_trace else ""
    return f"To watch it: {first}call failure.{_SAVE_PAGE}, or run pytest --vicinal-pages DIR"


def _replace_advice(text: str, advice: str) -> str:
    """Replace what a failure's text says about its page, since IPython has no ``failure`` and no pytest."""
    text = text.replace(advise_on_page(needs_trace=False), f"To watch it: {advice}")
    return text.replace(advise_on_page(needs_trace=True), f"To watch it, pass trace=True, and then: {advice}")


class Nondeterministic(AssertionError, VicinalError):
    """An agent's behaviour does not follow from the seed, so its runs cannot be replayed."""

    _unconfirmed_reason: str | None = None  # that of a failure which the message reports


class MissingExtra(ImportError, UserError):
    """The simulation needs a package that is not installed. That is no verdict on the agents."""


class UnusableAgent(TypeError, UserError):
    """The call of an agent has returned no coroutine. That is no verdict on the protocol."""


def is_verdict(info: object) -> bool:
    """Return whether pytest's ``ExceptionInfo`` holds one of the exceptions above.

    A module assigns this to ``__tracebackhide__``, so that pytest shows the user's code and not its frames.
    """
    return isinstance(getattr(info, "value", None), Failure | Nondeterministic)

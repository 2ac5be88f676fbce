"""Live progress of a run: an updating panel on a terminal, or one line per phase otherwise."""

import contextlib
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Self

from rich.table import Table
from rich.text import Text

from vicinal._base.spelling import format_count
from vicinal._base.system.terminal import is_started_by_notebook
from vicinal._show.progress_panel import create_panel, keep_prints
from vicinal.interface.errors import format_name_list
from vicinal.topologies._graphs.agent_names import name_agents_in

if TYPE_CHECKING:
    from rich.console import Console
    from rich.live import Live


STARTING = "starting"
DISCOVERY = "discovery"
AGREEING = "agreeing"
RUNNING = "running"
STOPPING = "stopping"
# The phases in order. The run's phase is that of its slowest agent.
PHASES = (STARTING, DISCOVERY, AGREEING, RUNNING, STOPPING)
_PHASE_OF_KIND = {
    "survey": DISCOVERY,
    "survey+maximum": DISCOVERY,
    "tree": DISCOVERY,
    "minimum": AGREEING,
    "maximum": AGREEING,
    "roles": AGREEING,
}
# Limit the redraw rate: a redraw takes about a millisecond, and longer with many agents.
REDRAWS_PER_SECOND = 10  # per second
REDRAW_SECONDS_PER_AGENT = 2e-6  # The redraw time per agent, in seconds.
# The displayed speed, in rounds per second, is averaged over this many seconds.
SPEED_WINDOW_SECONDS = 2.0
# Minimum seconds between lines about agents suspected to be down, when the output is not a terminal.
DOWN_PAUSE = 1.0
# Seconds between periodic progress lines, if those are enabled.
LINE_EVERY = 3.0
# Seconds between updates while the outcome is checked.
_CHECK_UPDATE_SECONDS = 1.0
# Seconds between two lines about a replay. A shorter replay prints none.
_REPLAY_LINE_EVERY = 10.0
_MAX_NAMED_AGENTS = 5
# The reporter of lost connections. No agent has this id, because it contains a space.
_BROKER = "the broker"
CONTRACTION_BOUND_KEY = "contraction_bound"
# The progress display shows these mechanism parameters next to the bound on the convergence rate. If there
# are several goods, each parameter name ends with the good's index, as in "delta.0".
PARAMETERS = ("xi", "delta", "L")
# Asynchronous runs still do their setup in rounds, and wrap the kind of each setup message as
# "waiting+rounds(KIND)". This pattern extracts KIND.
_SET_UP = re.compile(r"waiting\+rounds\((.*)\)\Z")


def _phase_of_report(report: Mapping[str, Any]) -> str:
    """Return the phase, such as discovery or stopping, of the agent that sent a progress report."""
    state = report.get("state")
    kind = str(report.get("kind", ""))
    if state in ("lingering", "gone"):
        return STOPPING
    # The kind is empty before the first message, but also if the protocol names none.
    if state == "joining" or not (kind or report.get("round")):
        return STARTING
    waiting = _SET_UP.match(kind)
    return _PHASE_OF_KIND.get(waiting[1] if waiting else kind, RUNNING)


class RunProgressDisplay:
    """Context manager that displays a run's progress: its phase, its round, the largest residual and the
    bound on the convergence rate.

    ``update`` is cheap and may be called at any rate. On a terminal, a panel is redrawn at most ten times per
    second. Otherwise a line is printed when the phase changes and, at most once per second, when the set of
    suspected agents changes.

    Args:
        console: output console. Use stderr, so that stdout contains only results.
        agents: the ids of the run's agents.
        total: the round limit, or None.
        quiet: suppress all output.
        every: seconds between progress lines when not on a terminal. None leaves only those of
            ``show_status``.
        together: text that replaces "connected" when one process steps all agents. The display is then
            updated only after every agent has reported.
        tick: for async agents, the seconds that one reported round stands for. Seconds are then shown.
        nodes: the node by which to call each agent, unless the agents are known only by ids.
        clock: monotonic clock in seconds, replaceable in tests.
    """

    def __init__(
        self,
        console: Console,
        agents: Collection[str],
        total: int | None = None,
        *,
        quiet: bool = False,
        every: float | None = None,
        together: str | None = None,
        clock: Callable[[], float] = time.monotonic,
        tick: float | None = None,
        nodes: Mapping[str, Hashable] | None = None,
    ) -> None:
        self._nodes = nodes or {}
        self.phase = STARTING
        self.pace = 0.0  # rounds per second
        self._console = console
        self._quiet = quiet
        self._clock = clock
        self._total, self._tick = total, tick
        self._in_process_label, self._reported = together, set[str]()
        self._line_interval, self._line_at = every, clock()
        # -1 means that the agent has not connected yet.
        self._rounds: dict[str, int] = dict.fromkeys(agents, -1)
        self._phases: dict[str, str] = dict.fromkeys(agents, STARTING)
        # Agent counts per round and per phase, so that an update need not scan all agents.
        self._in_round = Counter(self._rounds.values())
        self._in_phase = Counter(self._phases.values())
        self._residuals: dict[str, float] = {}
        self._agreed: dict[str, float] = {}
        self._dropped: dict[str, Counter[str]] = {}
        self._restarted: dict[str, Counter[str]] = {}
        self._suspects: dict[str, Mapping[str, str]] = {_BROKER: {}}
        # _suspicion_counts has, for each agent, the number of neighbours that suspect it is down.
        # _printed_down holds the agents last printed as down, and _down_printed_at the time of that output.
        self._suspicion_counts: Counter[str] = Counter()
        self._printed_down: frozenset[str] = frozenset()
        self._down_printed_at = -DOWN_PAUSE
        self._absent: dict[str, Mapping[str, str]] = {}
        self._replays: dict[str, str] = {}  # agent -> how far it has replayed its log
        self._replay_line_at: float | None = None
        self._began = clock()
        self._pace_since = (self._began, 0)
        self._drawn = -1.0
        self._undo = contextlib.ExitStack()
        self._live: Live | None = None
        if console.is_terminal and not (quiet or is_started_by_notebook()):
            self._live = create_panel(console)

    def __enter__(self) -> Self:
        if self._live is not None:
            self._undo.enter_context(keep_prints(self._console))
            self._undo.callback(self._live.stop)
            self._live.start()
            self._draw()
        return self

    def __exit__(self, *exception: object) -> None:
        self._undo.close()

    def update(self, agent: str, info: Mapping[str, Any]) -> None:
        """Process an agent's progress report.

        Args:
            agent: the agent's id. Unknown agents are ignored.
            info: contains ``round``, ``kind`` (the current message kind, which may be "") and
                ``record`` (the latest measurements). Optional keys are ``state`` (joining, playing, lingering
                or gone), ``rejected`` (dropped messages by kind), ``restarted_by`` (neighbour -> number of
                epoch restarts it caused), ``suspects`` (neighbour -> suspect or down), ``absent``
                (excluded neighbour -> reason) and ``replay`` (the rounds replayed after a restart, and the
                rounds in the log).
        """
        if agent not in self._rounds:
            return
        if self._in_process_label is not None:
            # Agents report their progress one after another. When an agent reports for the second time, every
            # other agent has therefore reported once.
            if agent in self._reported:
                self._reported.clear()
                self._changed()
            self._reported.add(agent)
        _move_count(self._in_round, self._rounds[agent], int(info.get("round", 0)))
        self._rounds[agent] = int(info.get("round", 0))
        record: Mapping[str, float] = info.get("record") or {}
        if (residual := record.get("residual")) is not None:
            self._residuals[agent] = residual
        if not self._agreed and CONTRACTION_BOUND_KEY in record:
            parameters = {name: record[name] for name in record if name.partition(".")[0] in PARAMETERS}
            self._agreed = {**parameters, CONTRACTION_BOUND_KEY: record[CONTRACTION_BOUND_KEY]}
        if rejected := info.get("rejected"):
            self._dropped[agent] = Counter(rejected)
        if restarted := info.get("restarted_by"):
            self._restarted[agent] = Counter(restarted)
        self._update_suspects(agent, info.get("suspects") or {})
        self._absent[agent] = info.get("absent") or {}
        self._update_replay(agent, info.get("replay"))
        self._enter_phase(agent, _phase_of_report(info))
        if self._in_process_label is None:
            self._changed()

    def update_disconnected(self, agents: Collection[str]) -> None:
        """Set the agents whose connection the broker has lost. They do not hold back the run's phase."""
        known = (agent for agent in agents if agent in self._rounds)  # a world has a connection too
        self._update_suspects(_BROKER, dict.fromkeys(known, "down"))
        self._changed()

    @contextlib.contextmanager
    def show_final_check(self) -> Iterator[None]:
        """Show the elapsed time while the finished run is checked, unless that ends within a second."""
        began, finished = self._clock(), threading.Event()

        def show() -> None:
            while not finished.wait(_CHECK_UPDATE_SECONDS):
                now = self._clock()
                self._show_line(f"checking the outcome: {now - began:.0f} s", now, self._line_interval)

        thread = threading.Thread(target=show, daemon=True)
        thread.start()
        try:
            yield
        finally:
            finished.set()
            thread.join()

    def show_status(self, line: str) -> None:
        """Show a line about work before the rounds, in place of the agents' progress."""
        self._show_line(line, self._clock(), self._line_interval or LINE_EVERY)

    def _show_line(self, line: str, now: float, log_interval: float | None) -> None:
        if self._live is not None:
            self._live.update(Text(line), refresh=True)
        elif log_interval is not None and now - self._line_at >= log_interval:
            self._line_at = now
            self._print_line(line)

    def panel_lines(self) -> dict[str, str]:
        """Return the lines of the terminal's progress panel as label -> text."""
        count = len(self._rounds)
        low, high = min(self._in_round, default=-1), max(self._in_round, default=-1)
        connected, done = count - self._in_round[-1], self._in_phase[STOPPING]
        agent_count = (
            f"{connected} of {count} connected"
            if self._in_process_label is None
            else f"{count} {self._in_process_label}"
        )
        lines = {"phase": self.phase, "agents": f"{agent_count}, {done} finished"}
        if high >= 0 and self._tick:
            lines["time"] = f"{high * self._tick:.1f} s"
        elif high >= 0:
            span = f"{max(low, 0)}" if low == high else f"{max(low, 0)} to {high}"
            limit = f" (at most {self._total})" if self._total is not None else ""
            lines["round"] = span + limit + (f", {self.pace:,.0f} per second" if self.pace else "")
        if self._residuals:
            lines["largest residual"] = f"{max(self._residuals.values()):.2e}"
        if self._agreed:
            *parameters, (_, bound) = self._agreed.items()
            parameter_text = ", ".join(f"{name} {value:.9g}" for name, value in parameters[:4])
            lines["contraction bound"] = f"{bound:.9g} per round, at {parameter_text}"
        return lines | self._trouble_lines()

    def _trouble_lines(self) -> dict[str, str]:
        """Return the panel's lines about dropped messages, restarts and missing agents."""
        lines = {}
        if dropped := sum(self._dropped.values(), Counter[str]()):
            lines["dropped"] = ", ".join(f"{count} {kind}" for kind, count in sorted(dropped.items()))
        if restarts := sum(self._restarted.values(), Counter[str]()):
            reporters = _reporters_by_suspect(self._restarted)
            causes = [
                (f"{format_count(count, 'time')} by {other}", reporters[other])
                for other, count in restarts.most_common()
            ]
            lines["epoch restarts"] = _format_reports(causes)
        if suspects := _reporters_by_suspect(self._suspects):
            lines["suspected down"] = _format_reports(sorted(suspects.items()))
        if self._replays:
            lines["replaying"] = next(reversed(self._replays.values()))
        if absent := _reporters_by_suspect(self._absent):
            lines["excluded"] = _format_reports(sorted(absent.items()))
        return {title: name_agents_in(line, self._nodes) for title, line in lines.items()}

    def _update_replay(self, agent: str, replay: tuple[int, int] | None) -> None:
        """Note how far an agent has replayed its log. Without a panel, print that now and then."""
        if replay is None:
            if self._replays.pop(agent, None) and not self._replays:
                self._replay_line_at = None
            return
        replayed, logged = replay
        self._replays[agent] = f"{agent}, round {replayed:,} of {logged:,}"
        now = self._clock()
        if self._replay_line_at is None:
            self._replay_line_at = now
        elif self._live is None and now - self._replay_line_at >= _REPLAY_LINE_EVERY:
            self._replay_line_at = now
            self._print_line(f"replaying: {self._replays[agent]}")

    def _enter_phase(self, agent: str, phase: str) -> None:
        _move_count(self._in_phase, self._phases[agent], phase)
        self._phases[agent] = phase

    def _update_suspects(self, agent: str, others: Mapping[str, str]) -> None:
        before = self._suspects.get(agent) or {}
        if before.keys() != others.keys():
            self._suspicion_counts.update(others.keys())
            self._suspicion_counts.subtract(before.keys())
            self._suspicion_counts = +self._suspicion_counts
        self._suspects[agent] = others

    @property
    def _slowest(self) -> int:
        return max(min(self._in_round, default=0), 0)

    def _changed(self) -> None:
        disconnected = [self._phases[agent] for agent in self._suspects[_BROKER]]
        phase = next(
            (phase for phase in PHASES if self._in_phase[phase] > disconnected.count(phase)), STARTING
        )
        # Agents report at different times, so never move back to an earlier phase.
        if PHASES.index(phase) > PHASES.index(self.phase):
            self.phase = phase
            self._print_phase()
        now = self._clock()
        since, earlier_round = self._pace_since
        if now - since >= SPEED_WINDOW_SECONDS:
            slowest = self._slowest
            self.pace, self._pace_since = (slowest - earlier_round) / (now - since), (now, slowest)
        if self._live is None:
            if now - self._down_printed_at >= DOWN_PAUSE:
                self._print_suspected_down(now)
            if self._line_interval is not None and now - self._line_at >= self._line_interval:
                self._print_progress_line()
        elif now - self._drawn >= 1 / REDRAWS_PER_SECOND + 10 * REDRAW_SECONDS_PER_AGENT * len(self._rounds):
            self._drawn = now
            self._draw()

    def _print_phase(self) -> None:
        if self._live is not None:
            return
        bound = self.panel_lines().get("contraction bound") if self.phase == RUNNING else None
        self._print_progress_line(f"; contraction bound {bound}" if bound else "")

    def _print_progress_line(self, suffix: str = "") -> None:
        """Print one progress line."""
        self._line_at = self._clock()
        count, seconds = len(self._rounds), self._line_at - self._began
        agents = (
            format_count(count, "agent")
            if self._tick
            else f"{format_count(count, 'agent')}, round {self._slowest}"
        )
        if self._total is not None and self._in_process_label is not None:
            agents += f" of at most {self._total}"
        if self._line_interval is not None and self.phase == STARTING:
            agents = f"{count - self._in_round[-1]} of {format_count(count, 'agent')}"
        line = f"{self.phase}: {agents}, {seconds:.1f} s"
        # Omit the residual once the run is in its stopping phase, because finished agents no longer update
        # their residuals.
        if self._line_interval is not None and self._residuals and self.phase != STOPPING:
            line += f", largest residual {max(self._residuals.values()):.2e}"
        self._print_line(line + suffix)

    def _print_suspected_down(self, now: float) -> None:
        # Containers start one by one, so a neighbour's suspicion means nothing during their start-up.
        containers_starting = self._line_interval is not None and self.phase == STARTING
        down = (self._suspects[_BROKER] if containers_starting else self._suspicion_counts).keys()
        if down == self._printed_down:
            return
        new, recovered = sorted(down - self._printed_down), sorted(self._printed_down - down)
        if new:
            reporters = _reporters_by_suspect(self._suspects)
            named = [f"{other} (reported by {', '.join(reporters[other][:3])})" for other in new]
            self._print_line(f"suspected down: {format_name_list(named, _MAX_NAMED_AGENTS)}")
        if recovered:
            self._print_line(f"responding again: {format_name_list(recovered, _MAX_NAMED_AGENTS)}")
        self._printed_down, self._down_printed_at = frozenset(down), now

    def _print_line(self, line: str) -> None:
        if not self._quiet:
            line = name_agents_in(line, self._nodes)
            self._console.print(line, soft_wrap=True, highlight=False, markup=False)

    def _draw(self) -> None:
        if self._live is None:
            return
        table = Table.grid(padding=(0, 2))
        for title, text in self.panel_lines().items():
            table.add_row(Text(title, style="bold"), Text(text))
        self._live.update(table, refresh=True)


def _format_reports(reports: list[tuple[str, list[str]]]) -> str:
    """Format the first few pairs of a finding and the agents that reported it."""
    named = [f"{finding} (reported by {', '.join(reporters[:3])})" for finding, reporters in reports]
    return "; ".join(named[:_MAX_NAMED_AGENTS]) + (" ..." if len(named) > _MAX_NAMED_AGENTS else "")


def _reporters_by_suspect(by_agent: Mapping[str, Mapping[str, object]]) -> dict[str, list[str]]:
    """Map each agent to the neighbours that reported a problem with it, for example that it is down.
    ``by_agent`` maps each reporting agent to the agents that it reported.
    """
    named: dict[str, list[str]] = {}
    for agent, others in by_agent.items():
        for other in others:
            named.setdefault(other, []).append(agent)
    return named


def _move_count[T](counter: Counter[T], before: T, after: T) -> None:
    """Decrement the counter's key ``before`` and increment ``after``. Delete a key whose count reaches 0."""
    if before != after:
        counter[before] -= 1
        if not counter[before]:
            del counter[before]
        counter[after] += 1

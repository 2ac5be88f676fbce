"""The receivers of notices, and the effects of a scenario's section ``[notices]``."""

import logging
import sys
import time
from collections.abc import Callable, Hashable, Iterable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice, case_of, name_of, reword
from vicinal._caller.request.ignored_in_test import IGNORED_NOTICES
from vicinal._caller.request.named_keys import explain_named_keys

if TYPE_CHECKING:
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

    Watch = Callable[[str, dict[str, Any]], None]

# A sweep shows a run's notices only afterwards. It sets this receiver for those on a run that may never end.
WARN_AT_ONCE: ContextVar[Callable[[str], None] | None] = ContextVar("warn_at_once", default=None)


def log_notice(text: str) -> None:
    """Give a notice as a warning of the logger ``vicinal``.

    A handler gets the very text of ``result.notices``, since programs compare the two. Without one, the
    notice goes to the terminal, and also shows where its keys go, and its name.
    """
    logger = logging.getLogger("vicinal")
    if logger.hasHandlers():
        logger.warning("%s", text)
        return
    ending = f". {sentence}" if (sentence := explain_named_keys(text)) else ""
    if name := name_of(text):
        ending += f" [{name}]"
    logger.warning("%s%s", text, ending)


def log_notice_of_checked_run(text: str) -> None:
    """Log a notice of a run whose caller reports the verdict itself.

    Pass this as ``warn``: since it is not the default, a run that fails logs no line ``failed-run``.
    """
    log_notice(text)


def name_notices(name: str, warn: Callable[[str], None]) -> Callable[[str], None]:
    """Return a function that passes notices to ``warn`` under this name."""
    return lambda text: warn(Notice(name, text))


def is_ignored(loaded: LoadedScenario, notice: str) -> bool:
    """Return whether ``notices.ignore`` lists the name of a notice."""
    ignored = () if loaded.spec.notices is None else loaded.spec.notices.ignore
    return name_of(notice) in ignored


def skip_ignored(loaded: LoadedScenario, warn: Callable[[str], None]) -> Callable[[str], None]:
    """Return a function that passes those notices to ``warn`` which the scenario does not ignore."""
    return lambda text: None if is_ignored(loaded, text) else warn(reword(text, text))


def describe_fault(loaded: LoadedScenario, notices: Iterable[str]) -> str | None:
    """Return the cause in the first notice that fails any run, unless the scenario or its test ignores it."""
    for text in notices:
        if case_of(text) == "fault" and not is_ignored(loaded, text) and name_of(text) not in IGNORED_NOTICES:
            return text.partition("; ")[0]
    return None


def describe_forbidden_notices(loaded: LoadedScenario, notices: Iterable[str]) -> str | None:
    """Return why ``notices.strict`` fails a run with these notices, or None if it does not."""
    if loaded.spec.notices is None or not loaded.spec.notices.strict:
        return None
    # Whether a run is slow depends on the machine, and a verdict must not.
    forbidden = [text for text in notices if name_of(text) != "slow" and not is_ignored(loaded, text)]
    labels = dict.fromkeys(name_of(text) or f'"{text}"' for text in forbidden)
    return f"notices.strict forbids {', '.join(labels)}" if labels else None


@dataclass(frozen=True, slots=True)
class NoticeCollector:
    """A ``warn`` callback that collects notices for a run's result, and also passes each to ``forward``."""

    forward: Callable[[str], None]
    notices: list[str]
    nodes: Mapping[str, Hashable] = field(default_factory=dict)  # by which the notices call the agents

    @classmethod
    def for_run(cls, loaded: LoadedScenario, warn: Callable[[str], None]) -> NoticeCollector:
        """Return ``warn`` if it is a collector, or else one that begins with the notices from loading."""
        if isinstance(warn, cls):
            return warn
        return cls(skip_ignored(loaded, warn), list(loaded.notes), loaded.nodes)

    def __call__(self, text: str) -> None:
        from vicinal.topologies._graphs.agent_names import name_agents_in

        text = reword(text, name_agents_in(text, self.nodes))
        self.notices.append(text)
        self.forward(text)


def watch_round_limit(
    loaded: LoadedScenario, watch: Watch, warn: Callable[[str], None], delay: float = 0.0
) -> Watch:
    """Return ``watch``, extended to give the notice on ``stopping.max_rounds`` while the run goes on, but not
    in its first ``delay`` seconds.
    """
    from vicinal.topologies._loading.own_code_notices import describe_passed_round_limit

    limit = loaded.spec.stopping.max_rounds
    pending = describe_passed_round_limit(loaded, sys.maxsize)
    earliest = time.monotonic() + delay

    def watch_rounds(agent: str, progress: dict[str, Any]) -> None:
        if pending and progress.get("round", 0) > limit and time.monotonic() >= earliest:
            warn(pending.pop())
        watch(agent, progress)

    return watch_rounds if pending else watch

"""Detect variables that have another value in an agent's process than in the runner.

That process imports the user's modules again, and so may compute with other values than the user has set. The
runner sends the digests of its variables, and the other process answers with the labels that differ.
"""

import logging
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from pathlib import PurePath
from types import FunctionType, ModuleType
from typing import NamedTuple

from vicinal._base.notice import Notice
from vicinal._base.spelling import format_name_list
from vicinal.node._user_code.imports import import_object
from vicinal.node._user_code.shared_state.contents import holds_mock
from vicinal.node._user_code.shared_state.digests import digest_value
from vicinal.node._user_code.shared_state.variables import AgentCode


class VariableDigests(NamedTuple):
    """The state of the agents' code in one process. Without ``objects``, it is JSON data.

    Attributes:
        paths, objects: the entry points, as for ``AgentCode``.
        without_script: whether the script's variables are left out, because they are copied.
        digests: label -> digests. Several values can have one label, as in the closures of one function.
        optional: the labels that another process may lack.
    """

    paths: Sequence[str]
    objects: Sequence[object]
    without_script: bool
    digests: Mapping[str, list[str]]
    optional: Sequence[str]

    def list_differences(self) -> list[str] | None:
        """Return the labels of the variables that differ in this process, or None if that is unknown."""
        here = digest_variables(self.paths, self.objects, without_script=self.without_script)
        if here is None:
            return None
        return [
            label
            for label, digests in self.digests.items()
            if here.digests.get(label) != digests and (label in here.digests or label not in self.optional)
        ]


def digest_variables(
    paths: Sequence[str],
    objects: Sequence[object] = (),
    *,
    without_script: bool = False,
    without_mocks: bool = False,
    parameters: Container[str] = (),
) -> VariableDigests | None:
    """Return the digests of the variables that the agents' code mentions, or None if they cannot be read.

    Args:
        without_mocks: whether to leave out mocks, for a caller that sends them or refuses their loss.
        parameters: the class attributes whose values the agents get from the scenario.
    """
    digests = defaultdict[str, set[str]](set)
    optional = []
    try:
        for path in paths:
            import_object(path)
        code = AgentCode(paths, objects)
        for label, value in (*_label_functions(objects), *code.list_values(without_script=without_script)):
            label = label.replace("__mp_main__.", "")  # the script's name in a pool's worker
            if label.rpartition(".")[2] in parameters:
                continue
            if without_mocks and holds_mock(value, code.is_users_class):
                continue
            # Skip paths. One that the program has set is sent anyway, and any other may rightly differ,
            # because it is derived from `__file__`.
            if issubclass(type(value), PurePath):
                continue
            digests[label].add(digest_value(value, code.is_users_class))
            # A module gains submodules when they are imported, and helpers when pytest rewrites it.
            if "." in label and type(value) in (ModuleType, FunctionType):
                optional.append(label)
    except Exception:  # looking for a notice must not end a run; the agents report a failed import themselves
        logging.getLogger("vicinal").debug("the variables of %s were not compared", paths, exc_info=True)
        return None
    listed = {label: sorted(found) for label, found in digests.items()}
    return VariableDigests(paths, objects, without_script, listed, optional)


def _label_functions(objects: Sequence[object]) -> Iterator[tuple[str, object]]:
    """Yield the entry points that are functions, with their labels.

    A script may redefine one under ``if __name__ == "__main__"``, which other processes do not run.
    """
    for function in objects:
        if isinstance(function, FunctionType):
            yield f"{function.__module__}.{function.__qualname__}".removeprefix("__main__."), function


def describe_differences(labels: Sequence[str]) -> Notice:
    """Return the notice, which fails a run, about variables that have other values in other processes."""
    verb = "has another value" if len(labels) == 1 else "have other values"
    return Notice(
        "shared-state",
        f"{format_name_list(labels, 5)} {verb} here than in other processes, which import your files "
        "again, and get only the current values that are small and can be pickled; set it in its module, or "
        "pass it in rules or in the private inputs. If it cannot affect the result, list shared-state in "
        "notices.ignore",
        "fault",
    )

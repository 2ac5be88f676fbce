"""Warn of PyTorch settings that the script has made, but that other processes do not inherit.

Agents would compute other numbers there than in the script's process. PyTorch is never imported for this.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from vicinal._base.notice import Notice
from vicinal._base.system.blas_threads import count_torch_threads_under_limit

_DEFAULT_TYPE = "torch.float32"
_TYPE_SETTERS = ("set_default_dtype", "set_default_tensor_type")


def warn_of_default_type(paths: Sequence[str], warn: Callable[[str], None]) -> None:
    """Fail the run if a new process would compute the agents' tensors with another type than this one.

    Args:
        paths: the agents' functions and classes, as ``module:name``.
    """
    read_type = getattr(sys.modules.get("torch"), "get_default_dtype", None)
    if not paths or read_type is None or (name := str(read_type())) == _DEFAULT_TYPE:
        return
    if not _makes_setting(paths, _TYPE_SETTERS):
        notice = (
            f"PyTorch's default type is {name} here, but {_DEFAULT_TYPE} in other processes; call "
            "torch.set_default_dtype inside your function"
        )
        warn(Notice("shared-state", notice, "fault"))


@contextmanager
def watch_torch_settings(paths: Sequence[str], warn: Callable[[str], None]) -> Iterator[None]:
    """Warn if agents in the ``with`` block compute with other settings than a new process would have."""
    warn_of_default_type(paths, warn)
    with count_torch_threads_under_limit() as counts:
        yield
    if paths and max(counts, default=1) > 1 and not _makes_setting(paths, ["set_num_threads"]):
        notice = (
            f"synchrony.exact: PyTorch uses {max(counts)} threads here, but one in an agent's process, so "
            "sums may be rounded differently; call torch.set_num_threads(1) inside your function"
        )
        warn(Notice("shared-state", notice))


def _makes_setting(paths: Sequence[str], setters: Sequence[str]) -> bool:
    """Return whether the code that every agent's process runs names one of these functions."""
    from vicinal.node._user_code.shared_state.variables import AgentCode

    return not AgentCode(paths).list_names().isdisjoint(setters)

"""Pass on what the agents of a user's protocol have found wrong with their snapshots."""

from collections.abc import Callable, Mapping

from vicinal._base.notice import Notice


class SnapshotNotices:
    """Gives the first notice of each kind in a run, because most agents have the same."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._given_kinds: set[str] = set()

    def give_new(self, notices: Mapping[str, str]) -> None:
        """Give those of an agent's notices, kind -> text, whose kind is new."""
        for kind, notice in notices.items():
            if kind not in self._given_kinds:
                self._given_kinds.add(kind)
                self._warn(Notice("changed-types" if kind == "changed" else "slow", notice))

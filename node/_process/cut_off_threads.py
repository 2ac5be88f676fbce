"""Name the daemon threads that agents have started, and that are still at work when their run ends."""

import threading
from collections.abc import Container

from vicinal._base.notice import Notice
from vicinal._base.spelling import format_name_list
from vicinal.node._user_code.source_files import is_user_file


def describe_cut_off_threads(earlier: Container[threading.Thread]) -> Notice | None:
    """Return a notice if a daemon thread runs the user's code, apart from those that are ``earlier``."""
    names = set()
    for thread in threading.enumerate():
        code = getattr(vars(thread).get("_target") or type(thread).run, "__code__", None)
        if thread.daemon and thread not in earlier and code is not None and is_user_file(code.co_filename):
            names.add(code.co_qualname)
    if not names:
        return None
    text = (
        f"a daemon thread still ran {format_name_list(sorted(names), 5)} when the run ended, so its work may "
        "be incomplete, and an exception in it fails nothing; let the agent join it before it returns"
    )
    return Notice("unfinished-work", text)

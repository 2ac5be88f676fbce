"""Keep what the user's code has said apart from vicinal's words, in which nodes later replace ids."""

from collections.abc import Iterable

from vicinal._base.control_characters import blank_control_characters
from vicinal.node.protocol._exceptions.user_traceback import is_deliberate

MAX_QUOTED_CHARS = 1000  # of an async agent's exception
USER_TEXTS = "user_texts"  # their key in a process's report of a failure


class UserText(str):
    """A whole text that must stay as it is, such as the reason why a user's condition fails."""

    __slots__ = ()


def keep_user_texts[Error: BaseException](error: Error, texts: Iterable[object]) -> Error:
    """Note parts of an error's message that must stay as they are, where its causes do not show them."""
    vars(error)["_user_texts"] = [text for text in texts if isinstance(text, str) and text]
    return error


def list_user_texts(error: BaseException) -> list[str]:
    """Return the parts of an error's message that quote the exceptions of the user's code behind it."""
    texts: list[str] = []
    seen: set[int] = set()
    cause: BaseException | None = error
    while cause is not None and id(cause) not in seen:
        seen.add(id(cause))
        texts += vars(cause).get("_user_texts", ())
        if not is_deliberate(cause) and str(cause):
            # With its colon, a text that is only an id differs from the id that vicinal has written.
            quoted = f": {cause}"
            texts += [quoted, quoted[:MAX_QUOTED_CHARS]]
        cause = cause.__cause__ or cause.__context__
    # The message of one of vicinal's errors has blanks for control characters.
    spellings = dict.fromkeys([*texts, *map(blank_control_characters, texts)])
    return [text for text in spellings if text in f": {error}"]

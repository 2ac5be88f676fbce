"""The base of vicinal's errors, and one error for each non-zero exit code."""

from vicinal._base.control_characters import blank_control_characters


class VicinalError(Exception):
    """The base of vicinal's own errors, such as ``ScenarioError``, ``UserError`` and ``RunFailed``.

    A wrong argument may also raise Python's plain ``TypeError`` or ``ValueError``. Control characters in the
    message become blanks, apart from line breaks and tabs.
    """

    def __str__(self) -> str:
        return blank_control_characters(super().__str__())


class UserError(VicinalError):
    """The user's request is invalid. The message names the problem and the remedy. Exit code 2."""


class RunFailed(VicinalError):
    """A run started but did not finish. The message names the agent and the cause. Exit code 1.

    Attributes:
        run_dir: the run's folder, or None if it has none. ``vicinal.open_run`` opens what it has recorded.
    """

    run_dir: str | None = None
    # Whether an agent in another process raised ``Diverged``, which therefore is not among the causes.
    _host_diverged: bool = False

    def _name_folder(self, run_dir: str) -> None:
        self.run_dir = run_dir
        self.add_note(f"vicinal.open_run({run_dir!r}) opens what the run has recorded.")


class Interrupted(VicinalError):
    """The user ended the run. Exit code 130."""

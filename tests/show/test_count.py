"""Tests of ``ProgressCounter`` with and without a terminal."""

import io

from rich.console import Console

from vicinal._show.progress_counter import LINE_EVERY, ProgressCounter


def work(*, terminal: bool, quiet: bool = False) -> str:
    """Return the progress output for three steps of six seconds each, one of which fails."""
    now, file = [100.0], io.StringIO()
    console = Console(file=file, force_terminal=terminal, width=100)
    with ProgressCounter(console, "seeds", 3, quiet=quiet, clock=lambda: now[0]) as count:
        for failed in (0, 1, 1):
            now[0] += 0.6 * LINE_EVERY
            count.advance(f"{failed} failed" if failed else "")
            with count.hidden_bar():
                file.write("a result\n")
    return file.getvalue().replace("a result\n", "")


def test_without_a_terminal_there_is_a_line_now_and_then():
    assert work(terminal=False) == "2 of 3 seeds, 1 failed, 12 s\n"


def test_on_a_terminal_there_is_a_bar():
    shown = work(terminal=True)
    assert "3/3" in shown
    assert "1 failed" in shown


def test_quiet_counter_prints_nothing():
    assert work(terminal=False, quiet=True) == work(terminal=True, quiet=True) == ""


def test_without_a_total_a_line_has_only_the_count_and_the_time():
    now, file = [100.0], io.StringIO()
    with ProgressCounter(Console(file=file), "seeds", clock=lambda: now[0]) as count:
        now[0] += 60
        count.advance()
    assert file.getvalue() == "1 seed, 60 s\n"


def test_the_bar_gives_the_terminal_back_while_it_is_hidden_and_at_its_end():
    file = io.StringIO()

    def is_cursor_hidden():
        return file.getvalue().rfind("\x1b[?25l") > file.getvalue().rfind("\x1b[?25h")

    with ProgressCounter(Console(file=file, force_terminal=True), "seeds") as count:
        assert is_cursor_hidden()
        with count.hidden_bar():
            assert not is_cursor_hidden()
        assert is_cursor_hidden()
    assert not is_cursor_hidden()

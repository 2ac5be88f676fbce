"""Test where the stack of a crash in compiled code is written."""

import os
from types import SimpleNamespace

import pytest

from vicinal.node._process import last_words


@pytest.fixture
def descriptors(monkeypatch):
    """Replace ``faulthandler``, which pytest uses itself. Return the descriptors that it is told to use."""
    given = []
    handler = SimpleNamespace(is_enabled=lambda: bool(given), enable=lambda file, **_: given.append(file))
    monkeypatch.setattr(last_words, "faulthandler", handler)
    monkeypatch.setattr(last_words, "_reports_to_file", False)
    return given


def test_a_crash_during_the_end_goes_to_standard_error_instead_of_the_runners_file(descriptors, tmp_path):
    last_words.report_crashes(str(tmp_path / "crash"))
    os.close(descriptors[0])
    last_words.report_crashes()
    assert descriptors[1:] == [2]


def test_a_report_that_the_user_has_set_up_stays(descriptors, tmp_path):
    descriptors.append(7)
    last_words.report_crashes(str(tmp_path / "crash"))
    assert descriptors == [7]

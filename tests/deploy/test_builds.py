"""Test that containers refuse a configuration that another build of vicinal wrote."""

import pytest

from vicinal._base.build import build_id, hash_sources
from vicinal._deploy.observe import RecorderAccess
from vicinal.errors import UserError


def test_the_build_id_depends_on_code_but_not_on_line_endings_or_hidden_files(tmp_path):
    (tmp_path / "node").mkdir()
    (tmp_path / "node/a.py").write_bytes(b"x = 1\n")
    before = hash_sources(tmp_path)
    (tmp_path / "node/a.py").write_bytes(b"x = 1\r\n")
    (tmp_path / "node/.#a.py").symlink_to("missing")
    assert hash_sources(tmp_path) == before
    (tmp_path / "node/a.py").write_bytes(b"x = 2\n")
    assert hash_sources(tmp_path) != before


def test_a_new_subpackage_changes_the_build_id(tmp_path):
    before = hash_sources(tmp_path)
    (tmp_path / "_new").mkdir()
    (tmp_path / "_new/a.py").write_bytes(b"x = 1\n")
    assert hash_sources(tmp_path) != before


def test_the_recorder_names_both_builds(compose, monkeypatch):
    monkeypatch.setattr("vicinal._deploy.compose.plan.build_id", lambda: "other")
    with pytest.raises(UserError, match=f"build {build_id()} of vicinal, but build other"):
        RecorderAccess.read(compose().out / "secrets/recorder.json")

"""Test when ``vicinal run`` imports matplotlib while the agents work."""

from tests.runner.user_module import user_module as user_module
from vicinal._cli.run_command import _may_load_plot_early
from vicinal.runner._launch.launchers import spare_threads
from vicinal.topologies import load_scenario


def test_not_beside_a_users_code(user_module, tmp_path):
    module = user_module("def greet(config):\n    yield Say(1)")
    (scenario := tmp_path / "own.toml").write_text(
        f'topology.edges = [["a", "b"]]\nmechanism = {{agent = "{module.__name__}:greet"}}'
    )
    assert not _may_load_plot_early(load_scenario(scenario))


def test_only_with_a_thread_to_spare(monkeypatch):
    loaded = load_scenario("star-9")
    for missing in (0, 1):
        monkeypatch.setattr(spare_threads, "count_missing_threads", lambda wanted, missing=missing: missing)
        assert _may_load_plot_early(loaded) == (not missing)

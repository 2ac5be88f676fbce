"""Test projects that generate their secrets in a container, with directories in place of Docker's volumes."""

import fcntl
import json
import os
import shlex
import shutil

import pytest
import yaml

from tests.deploy.conftest import DEMOS, TREE
from vicinal._cli import entry_point
from vicinal._deploy.compose.entrypoints import prepare_new_run
from vicinal.errors import UserError

USER = os.getuid(), os.getgid()


def generate(folder, *options, scenario=TREE):
    shutil.copy(scenario, folder / "scenario.toml")
    return entry_point.main(
        ["compose", str(folder / "scenario.toml"), "--out", str(folder), "--self-contained", *options]
    )


def start(project):
    """Emulate the Compose service that generates the project's secrets, and return the files in each
    volume.
    """
    volumes = project / "volumes"
    for name in yaml.safe_load((project / "compose.yaml").read_text())["volumes"]:
        (volumes / name).mkdir(parents=True, exist_ok=True)
    prepare_new_run(project, volumes, USER, USER)
    return {volume.name: {f.name: f.read_text() for f in volume.iterdir()} for volume in volumes.iterdir()}


@pytest.fixture
def project(tmp_path):
    assert generate(tmp_path, "--seed", "5", "--set", "stopping.tolerance=1e-4") == 0
    return tmp_path


@pytest.mark.extended(but=["transformer-8-options0"])
@pytest.mark.parametrize(
    ("demo", "options"),
    [
        ("transformer-8", []),
        ("tree-7", []),
        ("er-31", []),
        ("swim", []),
        ("hosts-1000", ["--hosts", "2"]),
        ("raft", ["--page"]),
    ],
)
def test_the_demos_are_up_to_date(tmp_path, demo, options):
    for module in (DEMOS / demo).glob("*.py"):
        (tmp_path / module.name).write_bytes(module.read_bytes())
    assert generate(tmp_path, "--build", "../..", *options, scenario=DEMOS / demo / "scenario.toml") == 0
    for name in {path.name for path in tmp_path.iterdir()} - {".env", "__pycache__"}:
        assert (DEMOS / demo / name).read_text() == (tmp_path / name).read_text(), f"make demos ({name})"


def test_only_its_own_container_can_read_an_agents_password(project):
    volumes = start(project)
    services = yaml.safe_load((project / "compose.yaml").read_text())["services"]
    assert services.pop("setup")["network_mode"] == "none"
    visible = {}
    for name, service in services.items():
        sources = {m.partition(":")[0] if isinstance(m, str) else m["source"] for m in service["volumes"]}
        sources -= {"./runs"} if name == "recorder" else set()
        visible[name] = "".join(text for source in sources for text in volumes[source].values())
    for k in range(7):
        (entry,) = json.loads(volumes[f"agent-a0{k}-secrets"]["part.json"])["agents"]
        assert [name for name in visible if entry["access"]["password"] in visible[name]] == [f"agent-a0{k}"]
    assert [name for name in visible if "PRIVATE KEY" in visible[name]] == ["broker"]


def test_only_the_broker_holds_the_readers_login_which_only_reads_messages(project):
    assert "reader" not in start(project)["broker-secrets"]["broker-acl"]
    assert generate(project, "--reader", "--page") == 0
    volumes = start(project)
    password = volumes["broker-secrets"]["mosquitto_sub"].split()[-1]
    assert [name for name, files in volumes.items() if password in str(files)] == ["broker-secrets"]
    run = json.loads(volumes["recorder-secrets"]["recorder.json"])["run"]
    permissions = volumes["broker-secrets"]["broker-acl"].partition("user reader")[2]
    assert permissions.strip().splitlines() == [f"topic read {run}/+/say", f"topic read {run}/+/to/+"]
    assert sorted(volumes["page-secrets"]) == ["ca.pem", "token"]


def test_each_copy_of_a_project_draws_its_token_when_it_starts_and_keeps_it_for_later_runs(tmp_path):
    (project := tmp_path / "project").mkdir()
    assert generate(project, "--page") == 0
    clone = shutil.copytree(project, tmp_path / "clone")
    first, second = start(project), start(project)
    token = first["page-secrets"]["token"]
    assert first["page-secrets"]["ca.pem"] != second["page-secrets"]["ca.pem"]
    assert token == second["page-secrets"]["token"] != start(clone)["page-secrets"]["token"]
    holders = [file for file in project.rglob("*") if file.is_file() and token.encode() in file.read_bytes()]
    assert holders == [project / "volumes/page-secrets/token"]


@pytest.mark.extended("packs a wheel")
def test_a_clone_without_the_env_file_has_the_same_base_image(tmp_path):
    (tmp_path / ".env").write_text("VICINAL_PYTHON_IMAGE=python:3.15\n")
    assert generate(tmp_path, "--with-dockerfile") == 0
    assert "\nARG VICINAL_PYTHON_IMAGE=python:3.15\n" in (tmp_path / "build-context/Dockerfile").read_text()


def test_the_seed_and_overrides_reach_the_run(project):
    scenario = json.loads(start(project)["recorder-secrets"]["scenario.json"])
    assert (scenario["seed"], scenario["stopping"]["tolerance"]) == (5, 1e-4)


def test_agents_share_a_hash_seed_and_count_their_starts_without_recovery_restart(tmp_path):
    assert generate(tmp_path, "--page", "--set", "recovery={}") == 0
    services = yaml.safe_load((tmp_path / "compose.yaml").read_text())["services"]
    agents = [service for name, service in services.items() if name.startswith("agent-")]
    assert {service["environment"]["PYTHONHASHSEED"] for service in (*agents, services["recorder"])} == {"1"}
    assert all("--lives" in agent["command"] and agent["restart"] == "no" for agent in agents)
    assert services["page"]["ports"] == ["127.0.0.1:${VICINAL_PAGE_PORT:-8230}:8230"]
    start(tmp_path)
    (tmp_path / "volumes/agent-a00-store/run.lives").write_text("1")
    assert start(tmp_path)["agent-a00-store"] == {}


def test_secrets_and_stores_are_replaced_only_between_runs(project):
    first = start(project)
    (project / "volumes/agent-a00-store/lives").write_text("1")
    with (project / "volumes/state/active").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)
        assert start(project) == {**first, "agent-a00-store": {"lives": "1"}}
    (project / "volumes/state/finished").touch()
    second = start(project)
    assert second["broker-secrets"]["broker-key.pem"] != first["broker-secrets"]["broker-key.pem"]
    assert second["agent-a00-store"] == {}
    assert "finished" not in second["state"]


@pytest.mark.parametrize(
    ("file", "old", "new", "error"),
    [
        ("scenario.toml", "agents = 7", "agents = 15", "written for other agents"),
        ("scenario.toml", "restart = true", "restart = false", "written for other recovery settings"),
        ("setup.json", '"format": 1', '"format": 2', "expected settings in format 1"),
    ],
)
def test_edits_that_need_a_new_project_are_refused(project, file, old, new, error):
    (project / file).write_text((project / file).read_text().replace(old, new))
    with pytest.raises(UserError, match=error):
        start(project)


def test_unsupported_options_are_refused(tmp_path, capsys):
    assert generate(tmp_path, "--guest", "password") == 2
    assert "does not support --guest or" in capsys.readouterr().err
    outside = [
        "compose",
        str(tmp_path / "scenario.toml"),
        "--out",
        str(tmp_path / "demo"),
        "--self-contained",
    ]
    assert entry_point.main(outside) == 2
    assert "copy it and its files there" in capsys.readouterr().err


def test_a_bundled_scenario_is_copied_into_the_project_and_an_edited_copy_is_kept(tmp_path, capsys):
    out = tmp_path / "demo"
    options = ["--out", str(out), "--self-contained"]
    assert entry_point.main(["compose", "gossip-pairwise-6", *options]) == 0
    assert "part.json" in start(out)["agent-a00-secrets"]
    copy = out / "gossip-pairwise-6.toml"
    copy.write_text(edited := f"# mine\n{copy.read_text()}")
    assert entry_point.main(["compose", "gossip-pairwise-6", *options]) == 2
    assert "name this file instead" in capsys.readouterr().err
    assert entry_point.main(["compose", str(copy), *options]) == 0
    assert copy.read_text() == edited


@pytest.mark.extended("builds a wheel twice")
def test_the_advice_after_adding_agents_keeps_the_project(tmp_path, monkeypatch, capsys):
    project = tmp_path / "my project"
    project.mkdir()
    (tmp_path / "needs.txt").write_text("pandas\n")
    options = ["--page", "--reader", "--memory", "1G", "--set", "title='a $b'", "--seed", "0"]
    assert generate(project, *options, "--requirements", str(tmp_path / "needs.txt")) == 0
    before = json.loads((project / "setup.json").read_text())
    scenario = project / "scenario.toml"
    scenario.write_text(scenario.read_text().replace("agents = 7", "agents = 15"))
    with pytest.raises(UserError) as refusal:
        start(project)
    monkeypatch.chdir(project)
    assert entry_point.main(shlex.split(str(refusal.value).partition("folder: vicinal")[2])) == 0
    assert "loses" not in capsys.readouterr().err
    assert {"agent-a14-secrets", "page-secrets"} <= start(project).keys()
    assert json.loads((project / "setup.json").read_text())["options"] == before["options"]
    assert "pandas" in (project / "build-context/requirements.txt").read_text()


def test_the_stored_options_have_the_broker_image(tmp_path):
    assert generate(tmp_path, "--broker-image", "mine:2") == 0
    assert json.loads((tmp_path / "setup.json").read_text())["options"] == ["--broker-image=mine:2"]


def test_dropped_options_of_a_project_that_stored_none_are_named(project, capsys):
    settings = json.loads((project / "setup.json").read_text())
    del settings["options"]
    (project / "setup.json").write_text(json.dumps(settings))
    assert generate(project) == 0
    assert "loses what --seed=5 --set=stopping.tolerance=1e-4 gave" in capsys.readouterr().err


def test_dropped_options_are_named(project, capsys):
    assert generate(project, "--page", "--seed", "6") == 0
    assert "loses what --set=stopping.tolerance=1e-4 gave" in capsys.readouterr().err
    assert generate(project) == 0
    assert "loses what --page --seed=6 gave" in capsys.readouterr().err


@pytest.mark.extended("needs a run")
def test_a_project_may_follow_runs_but_not_other_files_in_their_folder(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert entry_point.main(["run", "star-9", "--lockstep"]) == 0
    (tmp_path / "runs/marathon.gpx").touch()
    assert generate(tmp_path) == 2
    assert "marathon.gpx" in capsys.readouterr().err
    (tmp_path / "runs/marathon.gpx").unlink()
    assert generate(tmp_path) == 0
    assert len(list(tmp_path.glob("runs/*/result.json"))) == 1

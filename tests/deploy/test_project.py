"""Test that generated Compose projects are valid, hardened, and reproducible except for secrets."""

import importlib.resources
import json
import os
import re
import shutil
import stat
import subprocess
import sys

import jsonschema
import pytest
import yaml

from tests.deploy.conftest import DEMOS, TREE
from vicinal._cli import entry_point
from vicinal._deploy.compose.plan import MAX_CONTAINERS
from vicinal._deploy.compose.project import NON_ROOT_UID, ComposeOptions, write_project
from vicinal._deploy.compose.services import MOSQUITTO_IMAGE
from vicinal._deploy.compose.yaml_writer import AnchoredMapping, dump_yaml
from vicinal.errors import UserError
from vicinal.topologies import load_scenario

RESTARTING = ("recovery.restart=true", "recovery.durable=snapshot")
# Project variants as (scenario overrides, options), covering every feature of the generator.
KINDS = {
    "plain": ((), {}),
    "hosts": ((), {"hosts": 2}),
    "one connection per host": (("broker.connections=host",), {"hosts": 2}),
    "guest with a password": ((), {"guest": "password"}),
    "guest with a certificate": ((), {"guest": "certificate"}),
    "restarted": (RESTARTING, {}),
    "with a page": ((), {"page": True}),
    "built from a checkout": ((), {"checkout": "../$HOME/vicinal"}),
    "images of a registry": ((), {"images": "registry.example/team/vicinal"}),
    "another broker": ((), {"broker_image": "registry.example/mosquitto:2"}),
    "harmed": ((*RESTARTING, "faults.loss=0.1", "faults.event=[{kind='broker-kill', at=1}]"), {}),
}
kinds = pytest.mark.parametrize(("overrides", "wishes"), KINDS.values(), ids=KINDS)


def document_of(project):
    return yaml.safe_load((project.out / "compose.yaml").read_text())


def secret(project, name):
    return json.loads((project.out / "secrets" / name).read_text())


def secret_text(project, name):
    return (project.out / "secrets" / name).read_text()


@pytest.fixture(scope="module")
def schema():
    """Return a validator for the official Compose schema, as bundled with check-jsonschema."""
    folder = importlib.resources.files("check_jsonschema") / "builtin_schemas" / "vendor"
    schema = json.loads((folder / "compose-spec.json").read_text())
    return jsonschema.validators.validator_for(schema)(schema)


@pytest.mark.extended(but=["one connection per host"])
@kinds
def test_the_file_follows_the_compose_specification(compose, schema, overrides, wishes):
    schema.validate(document_of(compose(*overrides, **wishes)))


def test_schema_refuses_keys_outside_the_specification(compose, schema):
    document = document_of(compose())
    document["services"]["broker"]["read_only"] = ["yes"]
    with pytest.raises(jsonschema.ValidationError, match="yes"):
        schema.validate(document)
    document = document_of(compose())
    document["services"]["broker"]["healthchek"] = {}
    with pytest.raises(jsonschema.ValidationError, match="healthchek"):
        schema.validate(document)


@pytest.fixture(scope="module")
def docker_compose():
    binary = shutil.which("docker-compose")
    if binary is None:
        pytest.skip("no docker-compose on PATH")
    return binary


@pytest.mark.extended("starts another program")
@kinds
def test_docker_compose_resolves_the_file_to_what_was_meant(compose, docker_compose, overrides, wishes):
    project = compose(*overrides, **wishes)
    done = subprocess.run(
        [docker_compose, "config", "--format", "json"], cwd=project.out, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr
    assert done.stderr == ""
    services = json.loads(done.stdout)["services"]
    page = ["page"] if "page" in wishes else []
    assert set(services) == {"broker", "recorder", *page, *(seat.service for seat in project.plan.seats)}
    assert services["broker"]["image"] == wishes.get("broker_image", MOSQUITTO_IMAGE)
    for service in services.values():
        assert service["user"] == f"{project.owner[0]}:{project.owner[1]}"
        assert service["read_only"]
        assert service["labels"] == {"vicinal.run": project.run}
        if "build" in service:
            # Check that Compose did not expand $HOME in the path. `docker compose config` prints a literal
            # dollar sign as $$.
            assert service["build"]["context"].endswith("/$$HOME/vicinal")


def test_docker_compose_asks_for_the_secrets_where_there_are_none(compose, docker_compose):
    project = compose()
    (project.out / ".env").unlink()
    done = subprocess.run([docker_compose, "config"], cwd=project.out, capture_output=True, text=True)
    assert done.returncode != 0
    assert "run vicinal compose first" in done.stderr


@pytest.mark.extended(but=["harmed"])
@kinds
def test_yaml_reads_back_as_the_document_that_was_meant(compose, monkeypatch, overrides, wishes):
    dumped = []
    monkeypatch.setattr(
        "vicinal._deploy.compose.project.dump_yaml",
        lambda document, comment: dumped.append(document) or dump_yaml(document, comment),
    )
    project = compose(*overrides, **wishes)
    assert document_of(project) == json.loads(json.dumps(dumped[0]))


@pytest.mark.parametrize(
    "text", ["no", "0x10", "1:30", "null", "~", "a: b", "# c", "", " x ", "é\n", "1e3", "<<"]
)
def test_yaml_keeps_text_that_looks_like_something_else(text):
    base = AnchoredMapping({"plain": text}, name="base")
    document = {"x": base, "built": AnchoredMapping({text: [text]}, base)}
    assert yaml.safe_load(dump_yaml(document, "a comment")) == json.loads(json.dumps(document))


def test_only_secrets_differ_when_it_is_written_again(compose):
    first, second = compose(out="one"), compose(out="two")
    for name in ("compose.yaml", "mosquitto.conf", "play.sh", ".gitignore"):
        assert (first.out / name).read_bytes() == (second.out / name).read_bytes()
    assert (first.out / ".env").read_text().replace(first.run, second.run) == (
        second.out / ".env"
    ).read_text()
    for file in (first.out / "secrets").iterdir():
        if file.name not in ("scenario.json", ".generated", ".gitignore"):
            assert file.read_bytes() != (second.out / "secrets" / file.name).read_bytes(), file.name


def test_what_may_be_committed_holds_no_secret(compose):
    project = compose(guest="password")
    public = "".join((project.out / name).read_text() for name in ("compose.yaml", "mosquitto.conf"))
    passwords = [secret(project, f"agent-a0{k}.json")["agents"][0]["access"]["password"] for k in range(7)]
    recorder = secret(project, "recorder.json")
    passwords += [recorder["recorder"]["password"], recorder["judge"]["password"]]
    passwords.append((project.out / "secrets" / "guest-password").read_text())
    assert len({*passwords}) == 10
    assert not any(password in public + (project.out / ".env").read_text() for password in passwords)
    assert project.run not in public
    assert "PRIVATE KEY" not in public
    ignored = (project.out / ".gitignore").read_text().split()
    assert {path.name for path in project.out.iterdir()} - {
        *("compose.yaml", "mosquitto.conf", "play.sh", ".gitignore")
    } == {name.strip("/") for name in ignored}


def test_nobody_else_may_read_the_secrets(compose):
    project = compose(guest="certificate")
    assert stat.S_IMODE((project.out / "secrets").stat().st_mode) == 0o700
    assert stat.S_IMODE((project.out / "runs").stat().st_mode) == 0o700
    for file in (project.out / "secrets").iterdir():
        assert stat.S_IMODE(file.stat().st_mode) == 0o400, file.name
        assert (file.stat().st_uid, file.stat().st_gid) == project.owner
    assert project.owner[0] != 0
    if os.getuid() == 0:
        assert project.owner == (NON_ROOT_UID, NON_ROOT_UID)


def test_container_gets_only_its_own_agents_configuration(compose):
    project = compose()
    services, files = document_of(project)["services"], document_of(project)["secrets"]
    utilities = {agent: load_scenario(TREE).private[agent] for agent in load_scenario(TREE).agents}
    for agent, utility in utilities.items():
        mounts = services[f"agent-{agent}"]["secrets"]
        assert mounts == [{"source": f"agent-{agent}.json", "target": "part.json"}, "ca.pem"]
        assert "volumes" not in services[f"agent-{agent}"]
        text = (project.out / files[f"agent-{agent}.json"]["file"]).read_text()
        part = json.loads(text)
        (entry,) = part["agents"]
        assert entry["part"]["agent"] == agent
        assert entry["part"]["utility"] == utility
        assert part["shared"] is None
        for other, private in utilities.items():
            if other != agent:
                assert str(private["theta"][0]) not in text
                password = secret(project, f"agent-{other}.json")["agents"][0]["access"]["password"]
                assert password not in text


def test_broker_gets_no_utilities_and_no_passwords(compose):
    project = compose()
    text = "".join(
        (project.out / "secrets" / name).read_text()
        for name in document_of(project)["services"]["broker"]["secrets"]
    )
    for k in range(7):
        (entry,) = secret(project, f"agent-a0{k}.json")["agents"]
        assert entry["access"]["password"] not in text
        assert str(entry["part"]["utility"]["theta"][0]) not in text


def test_page_has_read_only_access_and_no_password(compose):
    project = compose(page=True)
    page = document_of(project)["services"]["page"]
    assert page["secrets"] == ["ca.pem"]
    assert [(volume["target"], volume["read_only"]) for volume in page["volumes"]] == [("/runs", True)]
    acl = secret_text(project, "broker-acl").partition("user observer\n")[2].partition("user ")[0]
    assert acl.split() == [
        *("topic", "read", f"{project.run}/+/telemetry"),
        *("topic", "read", f"{project.run}/+/status"),
    ]
    assert secret(project, "recorder.json")["observer"]["password"]
    without = compose(out="without")
    assert "observer" not in secret(without, "recorder.json")
    assert "user observer" not in secret_text(without, "broker-acl")


def test_hosts_get_only_their_agents_configurations_and_few_edges_cross(compose):
    project = compose(hosts=2)
    carried = [
        [entry["part"]["agent"] for entry in secret(project, f"host-{k}.json")["agents"]] for k in range(2)
    ]
    assert sorted(map(len, carried)) == [3, 4]
    # The tree of agents must be split so that only one edge crosses between the two containers. One container
    # therefore holds exactly the root's left or right subtree.
    assert ["a01", "a03", "a04"] in carried or ["a02", "a05", "a06"] in carried
    users = {e["access"]["user"] for k in range(2) for e in secret(project, f"host-{k}.json")["agents"]}
    assert users == {f"agent-a0{k}" for k in range(7)}


def test_hosts_with_one_connection_have_one_user_each(compose):
    project = compose("broker.connections=host", hosts=2)
    parts = [secret(project, f"host-{k}.json") for k in range(2)]
    assert [part["shared"]["user"] for part in parts] == ["host-0", "host-1"]
    assert all("access" not in entry for part in parts for entry in part["agents"])


OWN = """
from vicinal.interface.learning.dynamics import Cournot

class Mine(Cournot):
    pass
"""


@pytest.mark.extended("starts another program")
def test_a_class_of_the_user_s_goes_to_every_container_that_needs_it(compose, tmp_path):
    (tmp_path / "my_own_dynamics.py").write_text(OWN)
    scenario = tmp_path / "mine.toml"
    scenario.write_text(TREE.read_text() + '\n[learning]\ndynamics = "my_own_dynamics:Mine"\n')
    project = compose(scenario=scenario)
    document = document_of(project)
    for name, service in document["services"].items():
        assert ("my_own_dynamics.py" in service["secrets"]) == (name != "broker")
    assert secret(project, "agent-a00.json")["import_path"] == ["/run/secrets"]
    # The recorder must be able to import the user's class from the directory that holds scenario.json.
    show = [
        sys.executable,
        "-P",
        "-m",
        "vicinal",
        "show",
        project.out / "secrets" / "scenario.json",
    ]
    assert subprocess.run(show, capture_output=True).returncode == 0
    (tmp_path / "my_own_dynamics.py").unlink()
    with pytest.raises(UserError, match=r"put its module there, or .* requirements="):
        compose(scenario=scenario, out="another")


@pytest.mark.extended(but=["plain"])
@kinds
def test_every_container_has_resource_limits_and_no_privileges(compose, overrides, wishes):
    project = compose(*overrides, **wishes)
    document = document_of(project)
    for name, service in document["services"].items():
        assert service["user"].startswith("${VICINAL_USER:?"), name
        assert service["read_only"] is True
        assert service["cap_drop"] == ["ALL"]
        assert service["security_opt"] == ["no-new-privileges:true"]
        assert set(service["deploy"]["resources"]["limits"]) == {"cpus", "memory", "pids"}
        assert service["healthcheck"]["test"]
        assert "privileged" not in service
        restart = "on-failure:20" if RESTARTING[0] in overrides and name != "recorder" else "no"
        assert service["restart"] == restart
        outside = (name == "broker" and "guest" in wishes) or name == "page"
        assert ("ports" in service) == outside
        # Ports are published on loopback only.
        on_loopback = {"127.0.0.1:8884:8884", "127.0.0.1:${VICINAL_PAGE_PORT:-8230}:8230"}
        assert on_loopback.issuperset(service.get("ports", ()))
        assert ("outside" in service["networks"]) == outside
        assert ("agents" in service["networks"]) == (name != "page")
    for network in document["networks"].keys() - {"outside"}:
        assert document["networks"][network] == {"internal": True}
    assert re.search(r":[0-9.]+@sha256:[0-9a-f]{64}\Z", MOSQUITTO_IMAGE)


@pytest.mark.parametrize("guest", [None, "password"])
def test_only_the_broker_shares_a_network_with_the_page(compose, guest):
    services = document_of(compose(page=True, guest=guest))["services"]
    networks = set(services.pop("page")["networks"])
    assert [name for name, service in services.items() if networks & set(service["networks"])] == ["broker"]


def test_agents_that_are_started_again_find_their_store(compose):
    project = compose(*RESTARTING)
    document = document_of(project)
    for seat in project.plan.seats:
        (volume,) = document["services"][seat.service]["volumes"]
        assert volume["source"] in document["volumes"]
        part = secret(project, f"{seat.service}.json")
        assert part["stores"] == {seat.agents[0]: f"{volume['target']}/{project.run}/{seat.agents[0]}"}
        assert (
            volume["target"] + "/${VICINAL_RUN:-run}.lives" in document["services"][seat.service]["command"]
        )


def test_memory_limits_can_be_set(compose):
    services = document_of(compose(hosts=1, memory=["2G", "broker=64M"]))["services"]
    found = {name: one["deploy"]["resources"]["limits"]["memory"] for name, one in services.items()}
    assert found == {"host-0": "2048M", "broker": "64M", "recorder": "1024M"}


def test_there_are_eight_demos():
    found = {path.parent.name for path in DEMOS.glob("*/compose.yaml")}
    assert found == {"transformer-8", "tree-7", "er-31", "hosts-1000", "garage", "swim", "raft", "services"}


# -- User errors --


@pytest.fixture
def refused(tmp_path, capsys):
    """Return a function that asserts that `vicinal compose` is refused, and returns the error line."""

    def call(*arguments):
        try:
            code = entry_point.main(["compose", str(TREE), "--out", str(tmp_path / "project"), *arguments])
        except SystemExit as ended:
            code = ended.code
        printed = capsys.readouterr()
        assert code == 2, printed
        assert printed.out == ""
        assert printed.err.startswith("vicinal: ")
        assert printed.err.count("\n") == 1
        return printed.err

    return call


@pytest.mark.parametrize("hosts", ["0", "8"])
def test_impossible_number_of_hosts(refused, tmp_path, hosts):
    assert f"hosts = {hosts}: expected 1 to 7" in refused("--hosts", hosts)
    assert list(tmp_path.iterdir()) == []


def test_more_containers_than_a_network_holds(compose, refused, monkeypatch):
    assert MAX_CONTAINERS == 2**10 - 1
    monkeypatch.setattr("vicinal._deploy.compose.project.MAX_CONTAINERS", 9)
    assert compose(out="full").plan.containers == 9
    said = refused("--page")
    assert "10 containers, 7 of them for agents: a Docker network holds 9; use --hosts H" in said


@pytest.mark.parametrize("size", ["512", "0G", "1,5G", "page=1G", ""])
def test_an_invalid_memory_limit(refused, size):
    assert f"--memory {size}: expected" in refused("--memory", size)


def test_zero_certificate_lifetime_is_refused(refused):
    assert "days = 0: expected 1 to 3650" in refused("--days", "0")


def test_a_folder_of_somebody_else_s_is_left_alone(refused, tmp_path):
    (tmp_path / "project").mkdir()
    (tmp_path / "project" / "compose.yaml").write_text("services: {}\n")
    assert "was not written by vicinal compose" in refused()
    (tmp_path / "project" / "compose.yaml").unlink()
    (tmp_path / "project" / "secrets").mkdir()
    assert str(tmp_path / "project" / "secrets") in refused()
    assert [path.name for path in (tmp_path / "project").iterdir()] == ["secrets"]


def test_a_file_where_the_folder_should_be(refused, tmp_path):
    (tmp_path / "project").write_text("")
    assert "is not a directory" in refused()


def test_a_folder_that_cannot_be_made(refused, tmp_path):
    (tmp_path / "file").write_text("")
    assert str(tmp_path / "file") in refused("--out", str(tmp_path / "file" / "project"))


@pytest.mark.parametrize(
    ("event", "said"),
    [
        ('{kind="leave", at=1, agents=["a01"]}', "faults.event[0]: a permanent leave"),
        ('{kind="crash", at=1, agents=["a01"], down="forever"}', "faults.event[0]: a permanent crash"),
        ('{kind="join", at=1, agents=["a01"]}', "expected one process per agent, so omit --hosts"),
    ],
)
def test_faults_that_containers_cannot_have(refused, event, said):
    faults = ("--set", f"faults.event=[{event}]", "--set", "recovery.on_down=continue")
    assert said in refused("--hosts", "2", *faults)


def test_an_unknown_scenario_and_a_misspelt_key(refused):
    assert "mechanism.flavour" in refused("--set", "mechanism.flavour=vanilla")


@pytest.mark.parametrize("package", ["cryptography", "yaml"])
def test_a_missing_package_says_how_to_get_it(refused, monkeypatch, package):
    monkeypatch.setitem(sys.modules, package, None)
    assert "pip install 'cryptography" in refused()


def test_rewriting_keeps_recorded_runs_and_replaces_secrets(compose):
    first = compose(guest="password")
    (first.out / "runs" / "earlier").mkdir()
    second = compose()
    assert (second.out / "runs" / "earlier").is_dir()
    assert not (second.out / "secrets" / "guest-password").exists()
    assert secret(second, "recorder.json")["run"] == second.run != first.run
    assert not [path for path in second.out.iterdir() if path.name.startswith(".secrets")]


def test_secrets_are_replaced_atomically(compose, monkeypatch):
    first = compose()

    def full(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "chown", full)
    with pytest.raises(UserError, match="No space left"):
        compose()
    assert secret(first, "recorder.json")["run"] == first.run
    assert not [path for path in first.out.iterdir() if path.name.startswith(".secrets")]


def test_the_help_has_examples_that_are_parsed(capsys):
    with pytest.raises(SystemExit):
        entry_point.main(["compose", "--help"])
    lines = [line.partition("  # ")[0].split() for line in capsys.readouterr().out.splitlines()]
    examples = [words[1:] for words in lines if words[:2] == ["vicinal", "compose"]]
    assert len(examples) >= 3
    for words in examples:
        assert entry_point._build_parser().parse_args(words).out is not None


def test_command_prints_the_next_steps(tmp_path, capsys):
    assert entry_point.main(["compose", str(TREE), "--out", str(tmp_path / "project")]) == 0
    said = capsys.readouterr().out
    assert "7 agents in 7 containers, a broker and a recorder" in said
    assert f"sh {tmp_path / 'project' / 'play.sh'}" in said


def test_the_command_shows_the_network_that_it_has_written(tmp_path, capsys):
    assert entry_point.main(["compose", str(TREE), "--out", str(tmp_path / "project")]) == 0
    said = capsys.readouterr().out
    assert said.startswith("7 agents, 6 edges, tree, diameter 4")
    assert "├── a01" in said


def test_from_python(tmp_path):
    star = load_scenario("star-9")
    project = write_project(star, ComposeOptions(tmp_path / "star", days=3))
    assert [seat.agents for seat in project.plan.seats] == [(agent,) for agent in star.agents]

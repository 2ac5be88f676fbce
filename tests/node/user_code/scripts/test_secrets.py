"""Test that a text which may be a key is in no file that a Compose project hands out."""

import importlib
import json
import re
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.node.user_code.scripts.test_compose import OUT, read_code, run_project
from tests.node.user_code.scripts.test_compose import case as case
from tests.node.user_code.scripts.test_compose import compose as compose
from tests.node.user_code.scripts.test_compose import forget_modules as forget_modules
from vicinal._cli.entry_point import main
from vicinal._deploy.compose.plan import generate_secret_files, plan_deployment
from vicinal.topologies import load_scenario

pytestmark = pytest.mark.extended("imports the code in a new process")
KEY = "made-up-key-7c41e09b"
READ = "from pathlib import Path\nKEY = Path('key.txt').read_text()\n"
VALUES = OUT / "secrets/values.json"


@pytest.fixture(autouse=True)
def key_file(forget_modules):
    Path("key.txt").write_text(KEY)


def list_files_with(text):
    return [path for path in OUT.rglob("*") if path.is_file() and text.encode() in path.read_bytes()]


NESTED = """
import dataclasses
@dataclasses.dataclass
class Login:
    password: str
TABLE = {"a": [("user", "Bearer " + KEY.strip())], "b": {KEY[1:], KEY[2:]}, KEY[3:]: 1}
RAW, ARRAY, LOGIN = KEY.encode() + b"\\xff", np.array(KEY.split()), Login(KEY)
closure = (lambda held: lambda: held)(KEY[::-1])
def f(x, default=KEY.upper()):
    return repr([TABLE["a"], sorted(TABLE["b"]), RAW, ARRAY.tolist(), LOGIN.password, closure(), default])
"""


def test_a_text_that_is_no_literal_is_held_back_wherever_it_is_nested(case):
    study, notices = case(READ + NESTED)
    for text in (KEY[3:], KEY[::-1], KEY.upper()):
        assert list_files_with(text) == [VALUES]
    (line,) = (line for line in notices.splitlines() if "secrets/values.json" in line)
    assert {"TABLE", "RAW", "ARRAY", "LOGIN", "held", "default"} <= set(re.findall(r"\w+", line))
    assert KEY[2:] not in notices
    assert stat.S_IMODE(VALUES.parent.stat().st_mode) == 0o700
    assert "values.json" not in (OUT / ".written.json").read_text()
    result = run_project()
    assert result.values[0] == study.f(0)
    assert result.notices == []


def test_numbers_nodes_literals_and_short_texts_stay_in_the_code(script, compose):
    study = script("""
        import decimal, networkx as nx
        graph = nx.path_graph([f"household-{k}" for k in range(2)])
        FIRST, RATE = min(graph), decimal.Decimal(len(graph)) / 14
        TABLE = {(f"key-{k}", k): [k * 10**9, f"no-{k}", max("a literal text", "")] for k in range(2)}
        def agent(config):
            yield Say(1)
            return repr([FIRST, RATE, TABLE])
        """)
    assert "secret" not in compose(study.graph, study.agent)
    assert all(x in read_code() for x in ("household-0", "key-1", "a literal text", "0.14285714"))
    assert not VALUES.parent.exists()


@pytest.mark.parametrize("reading", ['os.environ["METER"]', 'os.environ["METER"].encode()'])
def test_a_short_text_from_the_environment_is_held_back(case, monkeypatch, reading):
    monkeypatch.setenv("METER", "q7Zx4")
    case(f"import os\nPIN = {reading}\nf = lambda x: len(PIN)")
    assert list_files_with("q7Zx4") == [VALUES]
    assert run_project().values[0] == 5


def test_nodes_literals_and_counters_stay_although_the_environment_has_them(script, compose, monkeypatch):
    for name, value in {"HOUSE": "no-0", "MODE": "fast", "SHLVL": "1"}.items():
        monkeypatch.setenv(name, value)
    study = script("""
        import networkx as nx
        graph = nx.path_graph([f"no-{k}" for k in range(2)])
        LABELS = [min(graph), min("fast", "slow"), *map(str, range(2))]
        def agent(config):
            yield Say(1)
            return LABELS
        """)
    assert "secret" not in compose(study.graph, study.agent)


def test_the_advice_makes_a_variable_public_and_leaves_no_folder(case):
    source = READ + "f = lambda x: KEY"
    assert "as in public=['KEY']" in case(source)[1]
    assert "secrets/values.json" in (OUT / "README.md").read_text()
    case(source, public=["KEY"])
    assert list_files_with(KEY) == [OUT / "agent.py"]
    assert not VALUES.parent.exists()


@pytest.mark.parametrize("in_rules", [False, True])
def test_a_clone_stops_and_names_the_value_until_it_has_the_file(case, capsys, in_rules):
    case(READ + f"f = lambda x: {'x' if in_rules else 'KEY'}", rules={"token": KEY} if in_rules else {})
    shutil.copytree(OUT, "clone", ignore=shutil.ignore_patterns("secrets"))
    name = "rules.token" if in_rules else "KEY"
    command = ["run", "clone/scenario.toml", "--lockstep"]
    assert main(command) == 2
    assert f"the value of {name} is missing" in capsys.readouterr().err
    Path("clone/secrets").mkdir()
    Path("clone/secrets/values.json").write_text(json.dumps({name: "another key"}))
    assert main(command) == 0


DATA = """
import dataclasses
@vicinal.message
@dataclasses.dataclass
class Login:
    password: str
def agent(config):
    yield Say(1)
    rules = config.rules
    return repr([rules["login"].password, rules["table"], config.private, config.attributes, KEY])
"""


def test_the_scenario_holds_back_rules_inputs_and_attributes(script, compose):
    study = script(READ + DATA)
    graph = nx.path_graph(2)
    graph.nodes[0]["pin"] = "attribute-secret"
    rules = {"login": study.Login("rule-secret"), "table": {("a-long-key", 1): ("nested-secret", 10**30)}}
    call = {"rules": rules | {"town": "Buxtehude"}, "private": {0: "secret-of-0", 1: {"secret-of-1"}}}
    notices = compose(graph, study.agent, public=["rules.town"], **call)
    assert "rules.login, rules.table" in notices
    for text in ("attribute-secret", "rule-secret", "nested-secret", "secret-of-0", "secret-of-1"):
        assert list_files_with(text) == [VALUES]
    assert list_files_with("Buxtehude") == [OUT / "scenario.toml"]
    assert run_project().values == vicinal.run(graph, study.agent, virtual=True, **call).values

    # A container gets the code's secrets, but not the private inputs of the others.
    loaded = load_scenario(OUT / "scenario.toml")
    plan = plan_deployment(loaded, None, None)
    files = generate_secret_files(loaded, plan, "run")
    assert "secrets/values.json" in plan.modules
    assert json.loads(files["secrets/values.json"]) == {"KEY": KEY}


ECHO = """
def agent(config):
    yield Say(1)
    return repr([config.rules, config.private, config.attributes])
"""


def test_the_scenario_holds_back_the_keys_of_dicts(script, compose):
    study = script(ECHO)
    graph = nx.path_graph(2)
    graph.nodes[0][KEY.upper()] = 1
    rules = {KEY: KEY[::-1], "table": {1: 2, (KEY[1:], 1): 3, KEY[2:]: {KEY[3:]: 4}}}
    call = {"rules": rules, "private": {0: {KEY[4:]: 5}, 1: 6}}
    notices = compose(graph, study.agent, **call)
    assert "rules.table" in notices
    for text in (KEY[4:], KEY[::-1], KEY.upper()):
        assert list_files_with(text) == [VALUES]
        assert text not in notices
    assert run_project().values == vicinal.run(graph, study.agent, virtual=True, **call).values


ORDINARY_KEYS = """
import dataclasses, networkx as nx
@dataclasses.dataclass
class Battery:
    capacity_kwh: float
graph = nx.path_graph([f"Household No. {k}" for k in range(2)])
nx.set_edge_attributes(graph, 1.0, "resistance")
rules = dict(learning_rate=0.1, battery=Battery(5), by_edge=dict.fromkeys(graph.edges, 1))
rules["by_number"] = {10**9: 1, (100, 200): 2}
def agent(config):
    yield Say(1)
    return {(100, 200): 1}
"""


def test_keys_that_the_source_spells_or_that_are_nodes_or_numbers_stay_in_the_scenario(script, compose):
    study = script(ORDINARY_KEYS)
    rules = study.rules | {"chosen_by_name": 1}
    call = {"rules": rules, "private": dict.fromkeys(study.graph, 1), "expected": {(100, 200): 1}}
    assert "secret" not in compose(study.graph, study.agent, public=["rules.chosen_by_name"], **call)
    assert not VALUES.parent.exists()
    assert run_project().passed


@pytest.mark.processes
def test_the_project_ignores_its_secrets_and_its_runs_do_not_hold_those_of_the_code(script):
    study = script(READ + "def agent(config):\n    yield Say(1)\n    return len(KEY)\n")
    vicinal.compose([(0, 1)], study.agent, out=OUT, warn=lambda notice: None)
    assert "/secrets/" in (OUT / ".gitignore").read_text().splitlines()
    result = vicinal.run(OUT / "scenario.toml", out=OUT / "runs", plot=False)
    assert result.values[0] == len(KEY)
    assert list_files_with(KEY) == [VALUES]


def test_a_refused_project_leaves_no_secrets_behind(script):
    study = script(READ + "def agent(config):\n    yield Say(1)\n    return len(KEY)\n")
    with pytest.raises(vicinal.UserError, match="hosts = 3"):
        vicinal.compose([(0, 1)], study.agent, out=OUT, hosts=3)
    assert not OUT.exists()


MODULE = """
import vicinal
def agent(config):
    yield vicinal.Say(1)
    return len(config.rules["token"])
def answer(inputs):
    return 20
"""


def test_a_project_from_a_run_holds_back_only_its_rules_until_they_are_public(compose, capsys):
    Path("signing.py").write_text(MODULE)
    module = importlib.import_module("signing")
    graph = nx.path_graph([f"Household No. {k}" for k in range(2)])
    call = {"rules": {"token": KEY}, "expected": module.answer, "lockstep": True, "plot": False}
    command = ["compose", str(vicinal.run(graph, module.agent, **call).run_dir), f"--out={OUT}"]
    assert main(command) == 0
    assert "as in --public rules.token" in capsys.readouterr().err
    assert json.loads(VALUES.read_text()) == {"rules.token": KEY}
    assert main([*command, "--public", "rules.token"]) == 0
    assert list_files_with(KEY) == [OUT / "scenario.toml"]


KEYED = """
import enum
class Role(enum.Enum):
    SIGNER = 1
    def sign(self):
        return len(KEY)
class Client:
    def __init__(self, token):
        self.token = token
TABLE = {}
TABLE[Role.SIGNER] = TABLE[Client(KEY[::-1])] = 1
f = lambda x: len(TABLE)
"""


def test_what_the_key_of_a_dict_holds_or_reads_is_held_back(case):
    case(READ + KEYED)
    assert list_files_with(KEY) == list_files_with(KEY[::-1]) == [VALUES]
    assert run_project().values[0] == 2


@pytest.mark.parametrize("file", ["resolved.json", "scenario.toml"])
def test_a_run_outside_the_project_runs_again_without_holding_the_key(case, file):
    case(READ + "f = lambda x: len(KEY)", rules={"token": KEY[::-1]})
    run = Path(vicinal.run(OUT / "scenario.toml", lockstep=True, plot=False).run_dir)
    assert not any(KEY.encode() in path.read_bytes() for path in run.rglob("*") if path.is_file())
    command = [sys.executable, "-m", "vicinal", "run", run / file, "--lockstep"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr

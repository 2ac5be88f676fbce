"""``vicinal broker`` admits only those with a password, and ``vicinal watch`` prints only text."""

import asyncio
import enum
import re
import shutil
import signal
import socket
import sys
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

import vicinal
from tests.deploy.connect.plant import WAIT, exchange
from tests.ports import choose_free_port
from vicinal._cli.entry_point import main
from vicinal._deploy.connect.logins import LoginFolder
from vicinal._deploy.connect.watching import describe_message
from vicinal.broker import codec
from vicinal.node._values.encoder import encode

pytestmark = pytest.mark.broker
starts_python = pytest.mark.extended("starts Python")
GRAPH = ("--graph", "plant.csv", "--network", "plant")


@dataclass
class Reading:
    celsius: float


class Point(NamedTuple):
    x: int
    y: int


class Mode(enum.Enum):
    HEAT = "heat"


@pytest.fixture(autouse=True)
def in_a_folder_with_a_graph(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "plant.csv").write_text("source,target\na,b\nb,c\n")


def join(url, name, neighbours="ab", **options):
    return vicinal.connect(url, network="plant", id=name, neighbours=list(neighbours), **options)


async def enter(block):
    async with block:
        pass


def remove_date_and_time(line):
    return re.fullmatch(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} (.*)", line)[1]


async def start_broker(programs, port, *options):
    broker = await programs.vicinal("broker", "--port", port, *options)
    return broker, (await broker.expect(r"^Serving (\S+)$"))[1]


@starts_python
@pytest.mark.processes
async def test_the_broker_needs_its_password_and_keeps_it_in_a_private_file(programs, tmp_path):
    port = choose_free_port()
    broker, url = await start_broker(programs, port)
    for intruder in (f"mqtt://127.0.0.1:{port}", f"mqtt://nodes:guess@127.0.0.1:{port}"):
        with pytest.raises(vicinal.UserError, match="Refused"):
            await enter(join(intruder, "a"))
    async with join(url, "a") as a, join(url, "b") as b:
        assert await broker.stop(signal.SIGINT) == 0
        assert (await start_broker(programs, port))[1] == url
        await exchange(a, b, "again")
    file = tmp_path / "logins" / "nodes.url"
    assert file.read_text() == f"{url}\n"
    assert file.stat().st_mode & 0o077 == file.parent.stat().st_mode & 0o077 == 0
    assert (file.parent / ".gitignore").exists()


@starts_python
@pytest.mark.processes
async def test_with_a_graph_a_node_cannot_hear_a_stranger(programs, tmp_path):
    broker, _ = await start_broker(programs, choose_free_port(), *GRAPH)
    urls = {name: (tmp_path / f"logins/agent-{name}.url").read_text() for name in "abc"}
    async with join(urls["a"], "a") as a, join(urls["b"], "b", "ac") as b:
        await exchange(a, b, "hello")
        with pytest.raises(vicinal.UserError, match="plant/a/say"):
            await enter(join(urls["c"], "c", "ab"))
    assert "@" not in "".join(broker.lines)


@starts_python
@pytest.mark.processes
async def test_for_other_machines_the_broker_uses_tls(programs):
    # The name stands for another machine's view of this one, and the broker stays on loopback.
    port = choose_free_port()
    broker, url = await start_broker(programs, port, "--host", "plant.example")
    assert re.fullmatch(rf"mqtts://nodes:\S+@plant\.example:{port}", url)
    await broker.expect("the new logins/ca.pem")
    url = url.replace("plant.example", "127.0.0.1")
    with pytest.raises(vicinal.UserError, match="name its authority with ca"):
        await enter(join(url, "a"))
    async with join(url, "a", ca="logins/ca.pem") as a, join(url, "b", ca="logins/ca.pem") as b:
        await exchange(a, b, "encrypted")


BROKER_WITH_SCRATCH = """
import runpy, tempfile
create = tempfile.mkdtemp
tempfile.mkdtemp = lambda suffix=None, prefix=None, dir=None: create(suffix, prefix, "scratch")
runpy.run_module("vicinal", run_name="__main__")
"""


@starts_python
@pytest.mark.processes
async def test_the_broker_ends_with_a_failure_once_it_can_admit_nobody(programs, tmp_path):
    (tmp_path / "scratch").mkdir()
    broker = await programs.python("-c", BROKER_WITH_SCRATCH, "broker", "--port", choose_free_port())
    url = (await broker.expect(r"^Serving (\S+)$"))[1]
    await enter(join(url, "a"))
    shutil.rmtree(tmp_path / "scratch")  # as systemd may do at a logout
    async with asyncio.timeout(WAIT):
        while broker.process.returncode is None:
            await enter(join(url, "a"))
    assert await broker.wait() == 1
    assert "can admit no more nodes" in " ".join(broker.lines)


def test_certificates_stay_until_the_host_changes_or_they_expire(tmp_path, monkeypatch):
    folder = LoginFolder(tmp_path / "logins")
    first, _ = folder.keep_certificates(["192.0.2.1", "lab"])
    assert folder.keep_certificates(["192.0.2.1", "lab"]) == (first, False)
    assert folder.keep_certificates(["192.0.2.2"])[1]
    monkeypatch.setattr("vicinal._deploy.connect.logins.has_expired", lambda certificate: True)
    assert folder.keep_certificates(["192.0.2.2"])[1]


def test_a_node_that_joins_the_graph_leaves_the_other_passwords_alone(tmp_path):
    command = ["broker", *GRAPH, "--at", "mqtts://mosquitto.example"]
    assert main(command) == 0
    before = (tmp_path / "logins/agent-a.url").read_text()
    (tmp_path / "plant.csv").write_text("source,target\na,b\nb,c\nc,d\n")
    assert main(command) == 0
    assert (tmp_path / "logins/agent-a.url").read_text() == before
    assert re.fullmatch(r"mqtts://agent-a:\S{24}@mosquitto\.example:8883\n", before)
    assert "user agent-d" in (tmp_path / "logins/mosquitto.acl").read_text()


def test_a_login_file_has_its_nodes_name_if_a_file_can(tmp_path):
    (tmp_path / "plant.csv").write_text("source,target\nZoë,Ann Lee\nAnn Lee,a/b\n", "utf-8")
    assert main(["broker", *GRAPH, "--at", "mqtts://mosquitto.example"]) == 0
    ann, zoe, slashed = sorted(file.name for file in (tmp_path / "logins").glob("agent-*"))
    assert (ann, zoe) == ("agent-Ann Lee.url", "agent-Zoë.url")
    assert slashed.startswith("agent-a_b-")


@pytest.mark.parametrize(
    ("command", "text"),
    [
        ("broker --graph plant.csv", "both --graph and --network"),
        ("broker --graph absent.csv --network plant", "absent.csv"),
        ("broker --graph plant.csv --network a//b", "network: got 'a//b'"),
        ("broker --at mqtt://x", "add --graph and --network"),
        ("broker --graph plant.csv --network plant --at mqtt://x --port 1", "omit --port"),
        ("broker --port 70000", "expected 1 to 65535"),
        ("broker --max-message-mib 0", "max_message_mib"),
        ("watch absent.url --network plant", "absent.url: no such file"),
        ("watch mqtt://x --network plant --graph absent.csv", "absent.csv"),
        ("watch plant.csv --network plant", "plant.csv: expected one line"),
        ("watch mqtt://u:secret@x --network a/+", "network: got 'a/+'"),
        ("watch mqtt://u:secret@x:port --network plant", "expected a port number"),
        ("watch u:secret@x --network plant", "expected mqtt://HOST:PORT"),
        ("watch mqtt://u:secret --network plant", "expected a port number"),
        ("watch plant --network mqtt://u:secret@x", "--network takes no URL"),
        ("broker --listen mqtt://u:secret@x", "--listen takes no URL"),
        ("broker --graph mqtt://u:secret@x --network plant", "--graph takes no URL"),
    ],
)
def test_a_mistake_exits_with_2_and_shows_no_password(command, text, capsys):
    assert main(command.split()) == 2
    error = capsys.readouterr().err
    assert text in error
    assert "secret" not in error


def test_a_misplaced_url_is_refused_without_its_password(capsys):
    with pytest.raises(SystemExit):
        main(["broker", "mqtt://u:secret@x"])
    assert "unrecognized arguments: mqtt://***@x" in capsys.readouterr().err


def test_a_port_in_use_is_named_and_no_file_is_written(tmp_path, capsys):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert main(["broker", "--port", str(taken.getsockname()[1])]) == 2
    assert "is in use" in capsys.readouterr().err
    assert not (tmp_path / "logins").exists()


@starts_python
@pytest.mark.processes
async def test_watch_prints_each_message_decoded(plant, programs, tmp_path):
    (tmp_path / "watch.url").write_text(plant.url("other"))
    watch = await programs.vicinal("watch", "watch.url", "--network", "plant")
    await watch.expect("^Watching plant at mqtt://127.0.0.1")
    async with plant.join("a") as a, plant.join("b") as b:
        a.broadcast(Reading(21.5))
        call = asyncio.create_task(b.call("a", "ping"))
        a.reply(await a.receive(), "pong")
        await call
    await watch.expect("pong")
    assert await watch.stop(signal.SIGINT) == 0
    assert sorted(map(remove_date_and_time, watch.lines[1:])) == [
        "a -> *  Reading(celsius=21.5)",
        "a -> b  reply 'pong'",
        "b -> a  call 'ping'",
    ]


@starts_python
@pytest.mark.processes
@pytest.mark.parametrize("words", [["logins/recorder.url"], ["watch.url", "--graph", "plant.csv"]])
async def test_watch_shows_the_names_that_a_topic_cannot_spell(nats, programs, tmp_path, words):
    both = ["Zoë", "Ann Lee"]
    (tmp_path / "plant.csv").write_text("source,target\nZoë,Ann Lee\n", "utf-8")
    assert main(["broker", *GRAPH, "--at", "mqtt://127.0.0.1"]) == 0
    (tmp_path / words[0]).write_text(nats.url("other"))
    watch = await programs.vicinal("watch", *words, "--network", "plant")
    await watch.expect("^Watching")
    async with nats.join("Zoë", both, user="a") as zoe:
        zoe.send("Ann Lee", 1)
    await watch.expect(" Zoë -> Ann Lee  1$")


@starts_python
@pytest.mark.processes
async def test_watch_ends_when_its_reader_has_gone(nats, programs):
    command = f"{sys.executable} -m vicinal watch {nats.url('other')} --network plant | head -n 1"
    watch = await programs.start("sh", "-c", command)
    await watch.expect("^Watching")
    ending = asyncio.create_task(watch.wait())
    async with nats.join("a") as a:
        while not ending.done():
            a.broadcast(1)
            await asyncio.wait([ending], timeout=0.02)
    await ending
    assert list(map(remove_date_and_time, watch.lines[1:])) == ["a -> *  1"]


@starts_python
@pytest.mark.processes
@pytest.mark.parametrize("server", [pytest.param("mosquitto", marks=pytest.mark.mosquitto)], indirect=True)
async def test_watch_gives_way_to_the_node_that_it_displaces(plant, programs):
    async with plant.join("a") as a, plant.join("b") as b:
        watch = await programs.vicinal("watch", plant.url("a"), "--network", "plant")
        await watch.expect("displaces this one")
        assert await watch.wait() == 2
        await exchange(a, b, "still here")


def describe(encoded_body, topic="plant/a/to/b", names=None):
    prefix = codec.Prefix("plant", "a", 0, wire=codec.FunctionFormat(typed_arrays=True))
    return describe_message(topic, codec.encode(prefix, 0, 0, "async", encoded_body, None), names)


@pytest.mark.parametrize(
    ("body", "shown"),
    [
        ({"at": Point(1, 2), "mode": [Mode.HEAT]}, "{'at': Point(x=1, y=2), 'mode': [Mode('heat')]}"),
        (np.eye(2), "array([[1., 0.], [0., 1.]])"),
        ("two  blanks, süß", "'two  blanks, süß'"),
    ],
)
def test_a_body_is_shown_in_one_line(body, shown):
    assert describe(encode(body, "message")) == f"a -> b  {shown}"


def test_a_long_body_is_cut():
    assert re.fullmatch(r"a -> b  'x{491}\.\.\. \(10,0\d\d bytes\)", describe("x" * 10_000))


@given(st.text(st.sampled_from("a\x1b[2J\x07\r\n\t\x9b\u202e\u2028/")), st.binary(max_size=20))
def test_no_control_character_reaches_the_terminal(text, garbage):
    lines = [
        describe(text),
        describe(("vicinal:object", f"m:{text}", {text: text})),
        describe(1, f"plant/{text}"),
        describe(1, names={"a": text, "b": text}),
        describe_message(f"plant/a/{text}", garbage),
    ]
    assert all(line and line.isprintable() for line in lines)

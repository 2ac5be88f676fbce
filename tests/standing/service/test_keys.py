"""Test the commands and files that give a standing network its keys."""

import shutil
import stat

import pytest

import vicinal
from tests.standing.adapters.support import make_network
from tests.standing.service.conftest import confirmed
from vicinal._cli.entry_point import main
from vicinal._standing.files.network import load_network
from vicinal._standing.service.key_file import SECRET_KEY_FILE, create_key_if_missing
from vicinal.node._privacy import requirement
from vicinal.node._privacy.keys import SecretKey
from vicinal.topologies import ScenarioError

A, B, C = (SecretKey.generate().public for _ in range(3))
# X25519 ignores the highest bit, so this denotes the same key as A.
ALIAS_OF_A = A[:62] + f"{int(A[62:], 16) | 0x80:x}"
PASTED_SECRET = SecretKey.generate().to_pem().decode()


def network_with(keys):
    return make_network({"capacities": [3.0]}, "summary", dict.fromkeys("abc", 1), more={"keys": keys})


def draw_keys(garage, members):
    return [f"{name}={create_key_if_missing(garage.root / name)[0].public}" for name in members]


@pytest.mark.parametrize(
    ("key", "cause"),
    [
        (C[:-1], "has 63 characters"),
        ("g" + C[1:], "other than 0-9 and a-f"),
        (7, "not text"),
        (A.upper(), "repeats the key of a"),
        (ALIAS_OF_A, "repeats the key of a"),
        ("00" * 32, "low order"),
        ("01" + "00" * 31, "low order"),
        (PASTED_SECRET, "characters"),
    ],
    ids=["short", "letter", "number", "repeated", "alias", "zero", "one", "secret"],
)
def test_a_bad_key_is_refused_by_name_and_not_quoted(key, cause):
    with pytest.raises(ScenarioError, match=f"keys.c: .*{cause}") as error:
        network_with({"a": A, "b": B, "c": key})
    assert not isinstance(key, str) or key[30:50] not in str(error.value)


def test_the_table_must_list_exactly_the_members(monkeypatch):
    for keys, cause in [
        ({"a": A, "b": B}, "keys.c: missing"),
        ({"a": A, "b": B, "cc": C}, "keys.cc: not a member"),
        (A, "keys: is not a table"),
    ]:
        with pytest.raises(ScenarioError, match=cause):
            network_with(keys)
    monkeypatch.setattr(requirement, "find_spec", lambda name: None)
    with pytest.raises(ScenarioError, match=r"install .*cryptography"):
        network_with({"a": A, "b": B, "c": C})


def test_the_digest_covers_the_keys_but_not_their_spelling():
    tables = [{"a": A, "b": B, "c": C}, {"c": f" {C.upper()}\n", "b": B, "a": A}, {"a": B, "b": A, "c": C}]
    first, respelt, swapped = (network_with(table).config.digest() for table in tables)
    assert first == respelt != swapped


def test_the_key_command_prints_only_the_public_key_and_never_replaces_the_secret(tmp_path, capsys):
    state = tmp_path / "a"
    for verb in ("Created", "Kept"):
        assert main(["network", "key", "--state", str(state)]) == 0
        out, err = capsys.readouterr()
        assert out == SecretKey.from_pem((state / SECRET_KEY_FILE).read_bytes()).public + "\n"
        assert err.startswith(verb)
    assert {path.name for path in state.iterdir()} == {".gitignore", SECRET_KEY_FILE}
    assert stat.S_IMODE((state / SECRET_KEY_FILE).stat().st_mode) == 0o600
    (state / SECRET_KEY_FILE).write_text(PASTED_SECRET[:70])
    assert main(["network", "key", "--state", str(state)]) == 2
    assert PASTED_SECRET[30:70] not in capsys.readouterr().err


async def test_the_operator_sets_keys_and_changes_members(make_garage, capsys):
    garage = make_garage()
    *keys, new = draw_keys(garage, "abcf")
    for words, cause in [
        (["set-keys", *keys[:2]], "keys.c: missing"),
        (["set-keys", keys[0], keys[0]], "named twice"),
        (["set-keys", A], "expected NAME=KEY"),
        (["add", "f", "--neighbours", "a", "--public-key", A], "has no [keys]"),
    ]:
        assert await garage.change(*words) == 2
        assert cause in capsys.readouterr().err
    assert await garage.change("set-keys", *keys) == 0
    assert await garage.change("add", "f", "--neighbours", "a") == 2
    assert (
        await garage.change("add", "f", "--neighbours", "a", "--public-key", new[2:], "--switch-in", 600) == 0
    )
    config, out = load_network(garage.file).config, capsys.readouterr().out
    assert config.keys["f"] == new[2:]
    assert f"with decision {config.first_decision}" in out
    assert main(["network", "digest", str(garage.file)]) == 0
    assert capsys.readouterr().out.strip() == config.full_digest()
    assert await garage.change("remove", "f") == 0
    assert set(load_network(garage.file).config.keys) == set("abc")


async def test_an_agent_does_not_start_without_its_own_secret(make_garage):
    garage = make_garage()
    assert await garage.change("set-keys", *draw_keys(garage, "abc")) == 0
    secret = garage.root / "a" / SECRET_KEY_FILE
    shutil.copy(garage.root / "b" / SECRET_KEY_FILE, secret)
    with pytest.raises(vicinal.UserError, match=r"does not belong to keys\.a"):
        await garage.join("a")
    secret.unlink()
    with pytest.raises(vicinal.UserError, match=r"missing, .* has a key for a"):
        await garage.join("a")


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.broker
async def test_a_running_network_switches_to_keys_over_a_real_broker(make_garage, caplog):
    garage = make_garage()
    await garage.serve()
    a, *_ = [await garage.join(name) for name in "abc"]
    assert await garage.change("set-keys", *draw_keys(garage, "abc")) == 0
    await a.feed.until(lambda _: a._service.member.config.keys)
    a.set_input(sigma=4, tag="encrypted")
    await a.feed.until(confirmed(members=3, limit=3, price=1, tag="encrypted"))
    assert "topics have left the operator's broker" in caplog.text

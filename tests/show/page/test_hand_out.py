"""Test that a saved page holds no path of the machine, and replaces no file of a run."""

import asyncio
import shutil
from pathlib import Path

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._show.page.machine_paths import hide_folders

HERE = Path(__file__).resolve().parent


def read_missing_file(config):
    yield vicinal.Say("/usr/bin")
    (HERE / "my data" / "prices.csv").read_text()


async def raise_at_once(node):
    node.broadcast("hello")
    await asyncio.sleep(0.1)
    raise KeyError("door")


async def wait_for_ever(node):
    node.state["ready"] = False
    node.broadcast("hello")
    await asyncio.Event().wait()


def all_ready(snapshot):
    return all(state["ready"] for state in snapshot.states.values())


def save_failed_run(agent, **options):
    with pytest.raises(vicinal.RunFailed, match=Path(__file__).name):
        vicinal.run([(0, 1)], agent, virtual=True, trace=True, out="run", **options)
    assert main(["page", "run", "--save", "page.html"]) == 0


def save_counterexample():
    with pytest.raises(vicinal.Failure, match=Path(__file__).name) as caught:
        vicinal.search([(0, 1)], wait_for_ever, seeds=range(1), duration=1, eventually=[all_ready])
    caught.value.save_page("page.html")


def save_failed_check():
    options = {"duration": 1, "eventually": [all_ready], "virtual": True, "trace": True, "out": "run"}
    with pytest.raises(vicinal.Failure, match=Path(__file__).name):
        vicinal.run([(0, 1)], wait_for_ever, **options)
    assert main(["page", "run", "--save", "page.html"]) == 0


SAVERS = {
    "rounds": lambda: save_failed_run(read_missing_file),
    "async": lambda: save_failed_run(raise_at_once, duration=1),
    "counterexample": save_counterexample,
    "failed check": save_failed_check,
}


@pytest.fixture(autouse=True)
def _use_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("case", SAVERS)
def test_a_saved_page_names_a_file_but_no_folder(case, tmp_path):
    SAVERS[case]()
    page = Path("page.html").read_text("utf-8")
    assert f"({Path(__file__).name}, line " in page
    for folder in (HERE.parents[2], tmp_path):
        assert f"{folder}/" not in page
    if case == "rounds":
        assert "prices.csv" in page
        assert "/usr/bin" in page  # a message stays as it is


@pytest.mark.browser
@pytest.mark.extended("drives a browser")
def test_a_saved_picture_names_no_folder(eyes):
    SAVERS["rounds"]()
    eyes.open(Path("page.html").resolve().as_uri())
    with eyes.page.expect_download() as download:
        eyes.page.click(".save")
    picture = Path(download.value.path()).read_text("utf-8")
    assert "FileNotFoundError" in picture
    assert f"{HERE.parents[2]}/" not in picture


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("oops (/gone/a (copy)/my file.py, line 3)", "oops (my file.py, line 3)"),
        (r"oops (C:\Users\Ann Lee\lock.py, line 3)", "oops (lock.py, line 3)"),
        ("GET (/api/users) failed (/gone/a.py, line 3)", "GET (/api/users) failed (a.py, line 3)"),
        ("No such file: 'HERE/my data/prices.csv'", "No such file: '…/prices.csv'"),
        ("HERE/my runs (2)/first: 3/4 are missing", "…/first: 3/4 are missing"),
        ("KeyError: '/api/users needs HERE/key'", "KeyError: '/api/users needs …/key'"),
        ("oops (HERE/ann…", "oops (…"),
        ("file://HERE/a.db or sqlite:///HERE/a.db", "file://…/a.db or sqlite://…/a.db"),
        ("<HERE/a>, path:HERE/b and {HERE/c}", "<…/a>, path:…/b and {…/c}"),
        ("searched HERE/a:HERE/b,HERE/c", "searched …/a:…/b,…/c"),
        ("no answer from http://usr/lib/status", None),
        ("1/2 of 3 / 4 at mqtt://host/usr/lib (cell In[2], line 1)", None),
    ],
)
def test_only_the_folders_of_paths_are_hidden(text, expected, tmp_path):
    (tmp_path / "my runs (2)").mkdir()
    assert hide_folders({"report": [text.replace("HERE", str(tmp_path)), 1]}) == {
        "report": [expected or text, 1]
    }


@pytest.mark.parametrize("agent", [read_missing_file, raise_at_once])
def test_an_agent_keeps_a_name_that_looks_like_a_path(agent):
    lamps = ["/usr/garage/lamp", "/usr/living room/lamp"]
    options = {"duration": 1} if agent is raise_at_once else {}
    with pytest.raises(vicinal.RunFailed) as caught:
        vicinal.run([lamps], agent, virtual=True, trace=True, out="run", **options)
    assert main(["page", "run", "--save", "page.html"]) == 0
    page = Path("page.html").read_text("utf-8")
    assert str(caught.value).partition("Error: ")[0] in page
    assert f"{HERE}/" not in page


def test_a_path_below_the_name_of_an_agent_is_hidden():
    assert hide_folders("/usr/lib: no /usr/lib/ann/key", ["/usr/lib", "", 1]) == "/usr/lib: no …/key"


@pytest.mark.parametrize("name", ["meta.json", "failed.json", "telemetry/part-1.parquet", "../link"])
def test_a_page_replaces_no_file_of_any_run(name, recorded, capsys):
    other = shutil.copytree(recorded, Path("other"))
    Path("link").symlink_to(other / "result.json")
    assert main(["page", str(recorded), "--save", str(other / name)]) == 2
    assert "choose a name that ends in .html" in capsys.readouterr().err
    assert vicinal.open_run(other).passed


@pytest.mark.parametrize("name", ["street.toml", "notes", "link.html"])
def test_a_page_replaces_no_other_kind_of_file(name, recorded, capsys):
    Path("link.html").symlink_to("street.toml")
    Path(name).write_text("seed = 1")
    assert main(["page", str(recorded), "--save", name]) == 2
    assert f"{name}: exists, and a page must not replace it" in capsys.readouterr().err
    assert Path(name).read_text("utf-8") == "seed = 1"


@pytest.mark.parametrize(("name", "content"), [("empty.tmp", ""), ("street.HTML", "earlier")])
def test_a_page_may_replace_an_empty_file_or_a_page(name, content, recorded):
    Path(name).write_text(content)
    assert main(["page", str(recorded), "--save", name]) == 0
    assert "<html" in Path(name).read_text("utf-8")


def test_a_page_may_replace_a_page_in_a_run(recorded):
    run_dir = shutil.copytree(recorded, Path("run"))
    (run_dir / "page.html").write_text("earlier")
    vicinal.open_run(run_dir).save_page(run_dir / "page.html")
    assert "<html" in (run_dir / "page.html").read_text("utf-8")


def test_a_result_that_is_cut_off_is_called_damaged(recorded, capsys):
    file = shutil.copytree(recorded, Path("run")) / "result.json"
    file.write_bytes(file.read_bytes()[:100])
    assert main(["page", "run", "--save", "page.html"]) == 2
    assert "result.json: damaged" in capsys.readouterr().err

"""Test which packages the images of ``vicinal.compose`` get, with made-up installed packages."""

import io
import json
import sys
import zipfile

import packaging.requirements  # noqa: F401 - before the fixture hides it
import pytest

from vicinal._deploy.compose import missing_packages
from vicinal._deploy.compose.installed_wheel import pack_installed_package
from vicinal._deploy.compose.pins import choose_packages, describe_pins, describe_replaced_forks
from vicinal.errors import UserError

GIT = {"url": "https://anna:s3cret@git.example.org/lab.git", "vcs_info": {"vcs": "git", "commit_id": "0a1b"}}


def pin_packages(imports, stated):
    return choose_packages(imports, stated).requirements


def list_copies(imports, stated=()):
    return sorted(package.name for package in choose_packages(imports, stated).copies)


@pytest.fixture
def install(tmp_path, monkeypatch):
    monkeypatch.setattr("sys.path", [str(tmp_path)])  # a search of all installed packages is slow
    monkeypatch.setattr(missing_packages, "_AGENT_REQUIREMENTS", tmp_path / "image.txt")
    (tmp_path / "image.txt").write_text("acme-base\n")

    def write(name, file, origin=None, needs=(), installer="pip", pure=False):
        info = tmp_path / f"{name}-1.0.dist-info"
        info.mkdir()
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).touch()
        lines = [f"Name: {name}", "Version: 1.0+cpu", *(f"Requires-Dist: {line}" for line in needs)]
        (info / "METADATA").write_text("\n".join(["Metadata-Version: 2.1", *lines, ""]))
        (info / "RECORD").write_text(f"{file},,\n")
        (info / "WHEEL").write_text(f"Tag: {'py3-none-any' if pure else 'cp314-abi3-linux_x86_64'}\n")
        (info / "INSTALLER").write_text(f"{installer}\n")
        if origin:
            (info / "direct_url.json").write_text(json.dumps(origin))

    return write


@pytest.mark.parametrize(
    ("imports", "pinned"),
    [
        (["acme", "acme.meters", "acme.tariffs"], ["meters", "tariffs"]),
        (["acme.tariffs", "acme.tariffs.RATE"], ["tariffs"]),
        (["acme.meter"], ["meter"]),
        (["acme.base"], []),
        (["acme"], ["meter", "meters", "tariffs"]),
    ],
)
def test_each_owner_of_an_imported_module_in_a_shared_namespace_is_pinned(install, imports, pinned):
    for name in ("base", "meters", "tariffs"):
        install(f"acme_{name}", f"acme/{name}/__init__.py")
    install("acme_meter", "acme/meter.py")
    assert pin_packages(imports, []) == [f"acme_{name}==1.0" for name in pinned]


def test_a_package_from_git_is_pinned_by_its_commit_without_the_login(install):
    install("lab", "lab.py", GIT | {"subdirectory": "python"})
    pins = pin_packages(["lab"], [])
    assert pins == ["lab @ git+https://git.example.org/lab.git@0a1b#subdirectory=python"]
    origin, git = describe_pins(pins)
    assert "PyPI" not in origin
    assert "VICINAL_PYTHON_IMAGE=python:3." in git


@pytest.mark.parametrize(("need", "pinned"), [("lab>=1", True), ("lab @ git+https://example.org/lab", False)])
def test_a_dependency_from_git_is_not_left_to_the_index(install, need, pinned):
    install("tools", "tools.py", {"url": "https://example.org/tools.whl"}, needs=[need, "absent"])
    install("lab", "lab.py", GIT)
    lab = ["lab @ git+https://git.example.org/lab.git@0a1b"] if pinned else []
    assert pin_packages(["tools"], []) == ["tools @ https://example.org/tools.whl", *lab]


@pytest.mark.parametrize("origin", [GIT, {"url": "file:///home/anna/lab-1.0-py3-none-any.whl"}])
def test_the_index_supplies_what_one_of_its_packages_depends_on(install, origin):
    install("tools", "tools.py", needs=["lab"])
    install("lab", "lab.py", origin)
    assert pin_packages(["tools"], []) == ["tools==1.0"]


@pytest.mark.parametrize(
    "url",
    ["file:///home/anna/lab", "ssh://s3cret@example.org/lab.git", "https://example.org/l.whl?key=s3cret"],
)
def test_an_origin_that_a_build_cannot_fetch_is_refused_until_a_requirement_names_the_package(install, url):
    install("My_Lab", "lab.py", {"url": url})
    with pytest.raises(
        UserError, match=r'My_Lab is compiled.* was installed from .*requirements=\["My_Lab @'
    ) as refusal:
        pin_packages(["lab"], [])
    assert "s3cret" not in str(refusal.value)
    assert pin_packages(["lab"], ["my-lab>=1", "pandas"]) == ["my-lab>=1", "pandas"]


def test_the_folder_in_which_conda_built_a_package_is_no_origin(install):
    install("lab", "lab.py", {"url": "file:///home/conda/feedstock_root/lab"}, installer="conda")
    assert pin_packages(["lab"], []) == ["lab==1.0"]


def test_an_imported_package_keeps_the_url_that_its_dependent_gives(install):
    install(
        "tools", "tools.py", {"url": "https://example.org/t.whl"}, needs=["lab @ git+https://example.org/lab"]
    )
    install("lab", "lab.py", GIT)
    assert pin_packages(["lab", "tools"], []) == ["tools @ https://example.org/t.whl"]
    # The user's own version of the dependent may give no URL.
    lab = "lab @ git+https://git.example.org/lab.git@0a1b"
    assert pin_packages(["lab", "tools"], ["tools==2"]) == [lab, "tools==2"]


@pytest.mark.parametrize(
    ("line", "replaces"),
    [
        ("git+https://git.example.org/lab.git@v2", True),
        ("git+ssh://git@git.example.org/lab", True),
        ("git+https://example.org/fork.git#egg=Lab", True),
        ("git+https://git.example.org/lab.git#subdirectory=other", False),
        ("git+https://git.example.org/other.git", False),
    ],
)
def test_a_bare_url_replaces_the_pin_of_its_own_package(install, line, replaces):
    install("lab", "lab.py", GIT)
    pins = pin_packages(["lab"], [line])
    assert pins == ([line] if replaces else ["lab @ git+https://git.example.org/lab.git@0a1b", line])
    assert "install git" not in " ".join(describe_pins(pins))


def test_a_fork_of_a_package_of_the_image_is_named_until_a_requirement_gives_it(install):
    install("acme_base", "base.py", GIT)
    (sentence,) = describe_replaced_forks(pin_packages(["base"], []))
    assert sentence.startswith("acme-base was installed from a URL")
    assert not list(
        describe_replaced_forks(pin_packages(["base"], ["acme-base @ https://example.org/b.zip"]))
    )


@pytest.mark.parametrize("platform", ["macosx_11_0_arm64", "win_amd64"])
def test_a_wheel_for_another_system_is_refused(install, platform):
    install("lab", "lab.py", {"url": f"https://example.org/lab-1.0-cp311-cp311-{platform}.whl"})
    with pytest.raises(UserError, match=f"{platform}, but the images run Linux"):
        pin_packages(["lab"], [])


@pytest.mark.parametrize("platform", ["any", "manylinux_2_17_x86_64"])
def test_a_wheel_for_linux_is_pinned(install, platform):
    url = f"https://example.org/lab-1.0-py3-none-{platform}.whl"
    install("lab", "lab.py", {"url": url})
    assert pin_packages(["lab"], []) == [f"lab @ {url}"]


@pytest.mark.parametrize("origin", [None, GIT, {"url": "file:///home/anna/lab", "dir_info": {}}])
def test_a_pure_package_is_copied_wherever_it_came_from_unless_a_line_replaces_it(install, origin):
    install("lab", "lab.py", origin, pure=True)
    assert (list_copies(["lab"]), pin_packages(["lab"], [])) == (["lab"], [])
    assert list_copies(["lab"], ["lab==2"]) == []


def test_what_a_copy_requires_in_an_image_is_copied_or_pinned(install):
    needs = [
        "units[si]",
        "solver[gpu]",
        "absent",
        "acme-base",
        "colours; os_name == 'nt'",
        "docs; extra == 'dev'",
    ]
    install("lab", "lab.py", needs=needs, pure=True)
    install("units", "units.py", needs=["lab", "prefixes; extra == 'si'"], pure=True)
    for name in ("prefixes", "colours", "docs", "acme_base"):
        install(name, f"{name}.py", pure=True)
    install("solver", "solver.so")
    assert list_copies(["lab"]) == ["lab", "prefixes", "units"]
    assert pin_packages(["lab"], []) == ["solver[gpu]==1.0"]


@pytest.mark.parametrize(("need", "pins"), [("numpy>=1", []), ("numpy<2", ["numpy==1.0"])])
def test_a_package_of_the_image_is_pinned_only_if_a_copy_needs_another_version(install, tmp_path, need, pins):
    (tmp_path / "image.txt").write_text("numpy\n")
    install("numpy", "numbers.so")
    install("lab", "lab.py", needs=[need], pure=True)
    assert pin_packages(["lab"], []) == pins


@pytest.mark.parametrize("files", [["units.py"], ["units/__init__.py", "units/si/metre.py"]])
def test_an_editable_package_that_a_copy_requires_is_copied_from_its_source(install, tmp_path, files):
    install("lab", "lab.py", needs=["units"], pure=True)
    install("units", "units.pth", {"url": "file:///units", "dir_info": {"editable": True}}, pure=True)
    sys.path.append(str(source := tmp_path / "source"))
    for name in (*files, "units/.env", "setup.py"):
        (source / name).parent.mkdir(parents=True, exist_ok=True)
        (source / name).touch()
    _, units = choose_packages(["lab"], []).copies
    with zipfile.ZipFile(io.BytesIO(pack_installed_package(units)[1])) as wheel:
        assert [name for name in wheel.namelist() if ".dist-info" not in name] == files


def test_an_editable_package_with_other_files_than_source_is_not_left_to_the_index(install, tmp_path):
    (tmp_path / "units").mkdir()
    for name in ("__init__.py", "login.json"):
        (tmp_path / "units" / name).touch()
    install("lab", "lab.py", needs=["units"], pure=True)
    install("units", "units.pth", {"url": "file:///units", "dir_info": {"editable": True}}, pure=True)
    with pytest.raises(UserError, match=r"units is editable.*without -e"):
        choose_packages(["lab"], [])
    assert pin_packages(["lab"], ["units"]) == ["units"]


def test_a_copy_has_the_data_and_no_login(install, tmp_path):
    install("lab", "lab/__init__.py", GIT, needs=[f"units @ {GIT['url']} ; os_name == 'posix'"], pure=True)
    (tmp_path / "lab/rates.csv").write_text("0.21\n")
    with (tmp_path / "lab-1.0.dist-info/RECORD").open("a") as record:
        record.write("lab/rates.csv,,\nlab-1.0.dist-info/direct_url.json,,\n")
    (package,) = choose_packages(["lab"], []).copies
    with zipfile.ZipFile(io.BytesIO(pack_installed_package(package)[1])) as wheel:
        assert wheel.read("lab/rates.csv") == b"0.21\n"
        assert not any(b"s3cret" in wheel.read(name) for name in wheel.namelist())

"""Test that the code of a page gets the packages that its reader was told to install, and no others."""

import pytest

from tests.docs.installation import list_distributions, list_told_requirements

START = [".[plot,page,compose]", "pandas"]


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("It uses SciPy and `pytest`.", START),
        ("Run `pip install pypower scipy` first.", [*START, "pypower", "scipy"]),
        ("It needs the extras `convex` and\n`xlsx`.", [*START, ".[convex]", ".[xlsx]"]),
        ("It needs the [extra](../install.md) `programs`.", [*START, ".[programs]"]),
        ("```sh\nmake demo\npip install -e '.[check]' pytest\n```", [".[plot,page]", ".[check]", "pytest"]),
    ],
)
def test_a_text_adds_to_the_documented_installation_or_replaces_it(text, told):
    assert list_told_requirements(text) == sorted(told)


def test_no_extra_for_users_brings_pandas():
    """Released programs that were installed without it rely on getting Arrow tables."""
    extras = "plot,page,compose,check,convex,taxes,dask,privacy,xlsx,ocpp,programs,fast"
    installed = list_distributions([f".[{extras}]"])
    assert {"numpy", "scipy", "contourpy"} <= installed
    assert "pandas" not in installed


@pytest.mark.extended("starts other programs")
@pytest.mark.parametrize(
    ("command", "lacking", "enough"),
    [
        ("vicinal show fair-unequal-3", "", "the extra `taxes`"),
        ("python -c 'import pypower.api'", "`pip install pypower`", "`pip install pypower scipy`"),
    ],
)
def test_a_command_fails_until_the_text_names_its_package(reader, tmp_path_factory, command, lacking, enough):
    empty = str(tmp_path_factory.mktemp("empty"))
    with pytest.raises(AssertionError, match="No module named 'scipy'"):
        reader.follow(lacking, tmp_path_factory.mktemp("lacking"), "run_in_copy", empty, [command])
    reader.follow(enough, tmp_path_factory.mktemp("enough"), "run_in_copy", empty, [command])

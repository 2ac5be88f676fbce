"""Test what counts of a module's block under ``if __name__ == "__main__":``, which no agent runs."""

import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal.node._user_code.modules.bundle import collect_user_files

MODEL = """
def agent(config):
    yield Say(1)

if {condition}:
    import drawing
    drawing.save("first.png")
else:
    TABLE = "table.csv"
"""


@pytest.fixture
def model(user_module, tmp_path):
    def write(condition):
        for name in ("first.png", "table.csv", "drawing.py"):
            (tmp_path / name).write_text("")
        return user_module(MODEL.format(condition=condition))

    return write


@pytest.mark.parametrize(
    ("condition", "named"),
    [
        ('__name__ == "__main__"', ["table.csv"]),
        ("'__main__' == __name__", ["table.csv"]),
        ("np is None", ["first.png", "table.csv"]),
    ],
)
def test_only_a_path_that_an_import_may_reach_gets_a_notice(model, condition, named):
    result = vicinal.run([(0, 1)], model(condition).agent, lockstep=True, out=False)
    assert {notice.name for notice in result.notices} == {"unlisted-file"}
    assert [name for name in ("first.png", "table.csv") if name in " ".join(result.notices)] == named


def test_a_module_that_the_block_imports_is_bundled(model, tmp_path):
    name = model('__name__ == "__main__"').__name__
    assert collect_user_files([f"{name}:agent"], tmp_path).digests.keys() == {f"{name}.py", "drawing.py"}

"""The keyword ``rules`` sets keys of a bundled mechanism too."""

import vicinal
from tests.runner.small_problems import SHARING


def test_rules_join_the_dict_of_a_bundled_mechanism():
    def run(mechanism, **rules):
        return vicinal.run([("a", "b")], mechanism, lockstep=True, out=False, **SHARING, **rules).taxes

    vcg = run({"name": "summary", "payments": "vcg"})
    assert run({"name": "summary"}, rules={"payments": "vcg"}) == vcg != run({"name": "summary"})

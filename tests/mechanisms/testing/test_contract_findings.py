"""Test the numbers that ``check_mechanism`` reports, and defects that only one part of a search can find."""

import numpy as np
import pytest

from tests.mechanisms.testing.toy import NASH, PAIR, check_toy, make_instance
from vicinal.interface.contract import OWN, Outcome
from vicinal.mechanisms.testing import Common, Contraction, Shares, check_mechanism, equilibrium, samples
from vicinal.mechanisms.testing.contract_checks import CONTRACT_CHECKS
from vicinal.node.utilities import Quadratic

both_signs = pytest.mark.parametrize("sign", [1.0, -1.0])

# Messages ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("reply", [[[0.0, 0.0]], np.array([[0.0, np.inf]])], ids=["list", "infinite"])
def test_a_malformed_response_skips_all_other_checks(reply):
    toy = make_instance(best_response=lambda self, view: reply)
    report = check_mechanism(toy.build, toy.in_neighbours, toy.utilities)
    assert (report.broken, report.unchecked) == (("well formed",), tuple(CONTRACT_CHECKS)[1:])


@pytest.mark.parametrize("field", ["allocation", "price", "tax"])
def test_each_part_of_an_outcome_must_be_independent_of_earlier_messages(field):
    def outcome(self, message, view):
        self.seen = self.seen | {message.tobytes()}
        parts = {"allocation": np.zeros(2), "price": np.zeros(2), "tax": 0.0}
        return Outcome(**parts | {field: parts[field] + len(self.seen)})

    assert check_toy("deterministic", outcome=outcome, seen=frozenset()).broken


def test_a_best_response_away_from_the_equilibrium_must_be_accepted():
    members = {"best_response": lambda self, view: -view, "draw": lambda agent, rng: np.ones((1, 2))}
    finding = check_toy(
        "accepts its own messages", accepts=lambda self, body, src: body.min() >= 0, **members
    )
    assert finding.number == 4  # once in each direction of both links


@pytest.mark.parametrize("shape", [(3, 2), (4, 2), (2, 2), (3, 3), (2, 3), (6,), (1, 3, 2), (0, 0)], ids=str)
def test_each_shape_near_the_right_one_must_be_refused(shape):
    def accepts(self, body, src):
        return type(body) is np.ndarray and body.dtype == np.float64 and body.shape in ((3, 2), shape)

    assert check_toy("refuses other bodies", rows=3, accepts=accepts).broken == (shape != (3, 2))


def test_an_agent_may_send_a_message_without_rows():
    rows = property(lambda self: int(self.agent != "a"))

    def accepts(self, body, src):
        return type(body) is np.ndarray and (body.dtype, body.shape) == (np.float64, (src != "a", 2))

    assert not check_toy("refuses other bodies", rows=rows, accepts=accepts).broken


def test_looking_up_a_name_that_is_no_agent_reads_no_stranger():
    assert not check_toy("distributed", view=lambda self, messages: messages.get("nobody")).broken
    assert (
        check_toy("distributed", view=lambda self, messages: messages.get("c")).number == 2
    )  # a, and c itself


@both_signs
def test_the_effect_on_the_own_price_is_the_largest_over_the_goods(sign):
    assert check_toy("own price", price=lambda self, m: (5.0, 3.0 + sign * (abs(m).max() < 0.1))).number == 1


# Incentives ----------------------------------------------------------------------------------------------


@both_signs
def test_the_distance_from_a_fixed_point_is_relative_to_the_largest_entry(sign):
    nash = NASH | {"a": NASH["a"] + 0.25, "c": NASH["c"] + [sign * 0.5, 0.0]}
    finding = check_toy("fixed point", nash=nash)
    assert finding.number == 0.5 / 8
    assert {"c", "0.5"} <= set(finding.reason.split())


@pytest.mark.parametrize(
    ("amount", "price", "tax", "largest"),
    [(0.0, 0.0, 0.5, 1), (3.0, 0.0, 2.0, 9), (3.0, 0.0, -50.0, 50), (3.0, -10.0, 2.0, 30)],
)
def test_a_gain_is_relative_to_the_largest_term_of_the_payoff(amount, price, tax, largest):
    members = {"price": lambda self, m: (price, 0.0), "tax": lambda self, m: tax - (not m.any())}
    finding = check_toy("no profitable deviation", in_neighbours=PAIR, allocation=(amount, 0.0), **members)
    assert finding.number == 1 / largest


@pytest.mark.parametrize(("refusing", "gain"), [("", 1), ("b", 1), ("c", 0)])
def test_a_deviation_counts_if_all_neighbours_accept_it(refusing, gain):
    finding = check_toy(
        "no profitable deviation",
        tax=lambda self, m: -(self.agent == "b" and not m.any()),
        accepts=lambda self, body, src: self.agent != refusing or body.any(),
    )
    assert finding.number == gain


def test_drawn_messages_are_tried_as_deviations():
    members = {"draw": lambda agent, rng: np.full((1, 2), 0.123), "tax": lambda self, m: m[0, 0] != 0.123}
    assert check_toy("no profitable deviation", in_neighbours=PAIR, **members).number == 1


def test_a_message_of_another_shape_is_no_deviation():
    rows = property(lambda self: 2 if self.agent == "a" else 3)
    assert not check_toy(
        "no profitable deviation", in_neighbours=PAIR, rows=rows, tax=lambda self, m: len(m)
    ).broken


@pytest.mark.parametrize(
    "direction",
    [np.array([1.0, -2.0, 3.0, 1.0, -1.0, 2.0]) / 20**0.5, np.eye(42)[7]],
    ids=["oblique", "axis"],
)
def test_a_payoff_that_is_convex_in_only_one_direction_is_found(direction):
    def tax(self, message):
        return np.square(message).sum() - 1.001 * (direction @ message.ravel()) ** 2

    assert check_toy("concave", in_neighbours=PAIR, rows=len(direction) // 2, tax=tax).broken


@both_signs
def test_rounding_in_a_large_linear_payoff_is_no_convexity(sign):
    assert not check_toy("concave", in_neighbours=PAIR, tax=lambda self, m: sign * 1e12 + m.sum()).broken


def test_concavity_and_contraction_are_needed_only_among_valid_messages():
    def excess(message):
        return max(message[0, 0] - 1, 0.0)

    members = {
        "in_neighbours": PAIR,
        "rows": 2,
        "accepts": lambda self, body, src: not excess(body),
        "draw": lambda agent, rng: np.full((2, 2), 0.95),
        "best_response": lambda self, view: view / 2 + excess(view),
        "tax": lambda self, m: -excess(m),
    }
    assert not check_toy("concave", **members).broken
    assert not check_toy("contraction", contraction=Contraction(0.5), **members).broken


def test_a_linear_response_contracts_by_the_maximum_norm_of_its_matrix():
    matrix = np.random.default_rng(0).uniform(-0.1, 0.1, (24, 24))
    members = {"rows": 12, "best_response": lambda self, view: (matrix @ view.ravel()).reshape(12, 2)}
    finding = check_toy("contraction", in_neighbours=PAIR, contraction=Contraction(0.5), **members)
    assert (finding.number, finding.broken) == (pytest.approx(np.linalg.norm(matrix, np.inf)), True)


@pytest.mark.parametrize("matrix", [[[0.5, -0.3], [-0.2, 0.4]], [[0.0, -0.3], [0.0, 0.4]]])
def test_in_the_block_norm_it_contracts_by_the_spectral_norm(matrix):
    members = {"rows": 3, "best_response": lambda self, view: np.diag([0.0, 1.0, 0.5]) @ view @ matrix}
    finding = check_toy(
        "contraction", in_neighbours=PAIR, contraction=Contraction(0.9, block=True), **members
    )
    assert finding.number == pytest.approx(np.linalg.norm(matrix, 2), rel=1e-9)


def test_a_bound_of_one_is_refused_although_responses_contract():
    assert check_toy("contraction", contraction=Contraction(1.0)).broken


def test_the_norm_of_a_claim_is_that_of_the_longest_weighted_row():
    profile = {"a": np.array([[1.0, 0.0]]), "b": np.array([[3.0, -4.0], [6.0, 0.0]])}
    weights = {"a": [1.0], "b": [0.5, 2.0]}
    claims = Contraction(0.5), Contraction(0.5, weights), Contraction(0.5, weights, block=True)
    assert [claim.norm(profile) for claim in claims] == [6, 8, 10]


def test_costly_checks_examine_eight_agents():
    assert [len(make_instance(samples.ring(agents)).some) for agents in (7, 8, 9)] == [7, 8, 8]


# Each maps the error of the neighbour's message to that of the response.
RESPONSES = {
    "one good settles late": (1, lambda error: error * [0.0, 0.5]),
    "unstable": (1, lambda error: -3 * error),
    "unstable in one good": (1, lambda error: error * [0.0, -3.0]),
    "infinite far away": (1, lambda error: np.where(abs(error) < 100, -3 * error, np.inf)),
    "a whole Newton step overshoots": (1, lambda error: -4 * np.tanh(error)),
    "rounded": (1, lambda error: -3 * error - np.copysign(1e-10, error)),
    "too large for Newton's method": (376, lambda error: 0.8 * error),
}


@pytest.mark.parametrize(("rows", "respond"), RESPONSES.values(), ids=RESPONSES)
def test_the_equilibrium_is_found(rows, respond):
    for nash in (np.array([3.0, 2.0]), np.array([-3.0, -2.0])):
        toy = make_instance(PAIR, rows=rows, best_response=lambda self, view, x=nash: x + respond(view - x))
        found, _ = equilibrium.find_nash(toy)
        np.testing.assert_allclose(np.array([found["a"], found["b"]]) - nash, 0, atol=1e-8)


def test_an_unstable_equilibrium_of_unequal_agents_is_found():
    # The second good needs no step, and (1, -8) solves a = -23 - 3 b and b = -5 - 3 a.
    constants = {"a": np.array([-23.0, 0.0]), "b": np.array([-5.0, 0.0])}
    found, _ = equilibrium.find_nash(
        make_instance(PAIR, best_response=lambda self, view: constants[self.agent] - 3 * view)
    )
    assert [*found["a"][0], *found["b"][0]] == pytest.approx([1, 0, -8, 0])


def test_a_response_that_is_undefined_beside_the_opening_has_no_equilibrium():
    toy = make_instance(PAIR, best_response=lambda self, view: np.where(view > 0, np.nan, 1.0))
    assert equilibrium.find_nash(toy)[0] is None


def test_without_an_equilibrium_only_the_checks_that_need_one_are_skipped(monkeypatch):
    monkeypatch.setattr(equilibrium, "_MAX_FINAL_ROUNDS", 5)
    toy = make_instance(PAIR, best_response=lambda self, view: view + 1)
    skipped = {"concave", "best response is best", "contraction"}
    report = check_mechanism(toy.build, PAIR, toy.utilities, Common(2), without=skipped)
    assert report["fixed point"].broken
    assert skipped < set(report.unchecked)
    assert set(report.unchecked) - skipped == {
        "residual",
        "no profitable deviation",
        "feasible",
        "efficient",
        "budget balance",
        "individual rationality",
    }


# Outcomes ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("taxes", "price", "imbalance"),
    [((-3, 1, -2), 0.0, 4 / 6), ((3, -1, 2), 2.0, 4 / 18), ((0.25, 0, 0), 0.0, 0.25)],
)
def test_an_imbalance_is_relative_to_the_taxes_or_the_value_traded(taxes, price, imbalance):
    members = {"price": lambda self, m: (price, price), "tax": lambda self, m: taxes["abc".index(self.agent)]}
    assert check_toy("budget balance", allocation=(-2.0, 1.0), **members).number == imbalance


@pytest.mark.parametrize(
    ("problem", "tax", "loss"), [(Shares([3, 6]), 5, 0), (Shares([3, 6]), 20, 15 / 20), (Common(2), 0.5, 0.5)]
)
def test_a_loss_is_measured_from_the_outside_option(problem, tax, loss):
    # An equal share (1, 2) is worth -5, and none of a public good is worth 0.
    assert check_toy("individual rationality", problem=problem, tax=lambda self, m: tax).number == loss


def test_a_wrong_allocation_is_shown_with_its_marginal_values():
    assert "1.25" in check_toy("feasible", problem=Shares([0, 0]), allocation=(1.25, 0.0)).reason
    assert "-2.5" in check_toy("efficient", problem=Common(2), allocation=(1.25, 0.0)).reason


def test_infeasibility_and_inefficiency_of_unequal_agents():
    allocation = {"a": np.array([-8.0, 1.0]), "b": np.array([2.0, 1.0])}
    utilities = {  # the curvatures are (1, 6) and (4, 8), and the second good is at its best amount
        "a": Quadratic(np.array([-0.5, -3.0]), np.array([2.0, 6.0])),
        "b": Quadratic(np.array([-2.0, -4.0]), np.array([13.0, 8.0])),
    }
    assert Shares([-3.0, 1.0]).infeasibility(allocation) == 3 / 8
    assert Common(2).outside("a", 3).tolist() == [0, 0]
    assert Common(2).infeasibility(allocation) == 10 / 8
    # The marginal values 10 and 5 meet at 9, so the bound is the root of 1^2 / 1 + 4^2 / 4.
    assert Shares([-6.0, 2.0]).inefficiency(allocation, utilities) == pytest.approx(5**0.5 / 8)
    # The mean level is -3, and the best one is (2 + 13) / (1 + 4) = 3.
    assert Common(2).inefficiency(allocation, utilities) == pytest.approx(6 / 8)


def test_a_residual_is_relative_to_the_largest_message_or_to_one_of_ones():
    members = {"residual": lambda *_: 0.5, "size": lambda self, m: abs(m).max() * (1 + (self.agent == "a"))}
    assert check_toy("residual", **members).number == 0.5 / 8
    assert check_toy("residual", best_response=lambda self, view: 0 * view, **members).number == 0.5 / 2


def test_a_residual_needs_to_detect_only_valid_changes():
    members = {"residual": lambda self, reply, m, view: abs(reply - m)[0, 0], "draw": lambda i, rng: NASH[i]}
    assert check_toy("residual", **members).broken
    assert not check_toy("residual", accepts=lambda self, body, src: body[0, 1] < 5, **members).broken


def test_the_spread_must_cover_every_sender():
    assert check_toy("spread", spread=lambda self, of: of(OWN) * (self.agent != "c")).number == 1


@pytest.mark.parametrize("power", [0.5, 1, 2])
def test_size_and_spread_must_grow_in_proportion(power):
    assert check_toy("residual", size=lambda self, m: abs(m).max() ** power).broken == (power != 1)
    assert check_toy("spread", spread=lambda self, of: (0.1 * of(OWN)) ** power).broken == (power != 1)

"""The standard checks that do not apply to a dynamic game, each with the reason."""

from vicinal.interface.checks import CONTRACTION, EFFICIENCY, RATIONALITY, TAXES

NOT_APPLICABLE = {
    EFFICIENCY: "an equilibrium with private types need not be efficient",
    TAXES: "the game has no payments",
    RATIONALITY: "players cannot opt out of the game",
    CONTRACTION: "the value recursion is not a contraction",
}

"""The base class for mechanisms in which agents exchange their inputs by commit and reveal. Every agent then
runs the same user-defined code on those inputs.
"""

from collections import Counter
from collections.abc import Callable, Generator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.interface.direct import DirectMechanism, instantiate_mechanism
from vicinal.interface.errors import invalid
from vicinal.interface.mechanism import ProtocolGuarantees
from vicinal.node.consensus.sealed import derive_secret, sealed
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.interface.game import PrivateInput
    from vicinal.node.protocol import Heard, Routes, Say
    from vicinal.topologies.model import Scenario


class SealedMechanism[T](DirectMechanism[T]):
    """A direct mechanism in which agents commit to values before revealing them. Each agent is given a
    secret for making these commitments.
    """

    protocol_guarantees = ProtocolGuarantees(standard_counts=True)

    def _validate(self, values: Mapping[str, T]) -> None:
        """Raise ``Invalid`` if the parameters or the agents' inputs cannot be used."""
        raise NotImplementedError

    def _require(self, key: str, holds: bool, expected: str) -> None:
        if not holds:
            raise invalid(f"mechanism.{key}", f"got {getattr(self, key)!r}", expected)

    def _prepare_inputs(self, scenario: Scenario, inputs: dict[str, PrivateInput]) -> dict[str, PrivateInput]:
        configured = instantiate_mechanism(self.rules(scenario))
        assert isinstance(configured, SealedMechanism)
        configured._validate({i: inputs[i]["value"] for i in sorted(inputs)})
        return {
            i: {**private_input, "secret": derive_secret(scenario.seed, i)}
            for i, private_input in inputs.items()
        }

    def _exchange(
        self, name: str, value: object, routes: Routes, accepts: Callable[[Any], bool]
    ) -> Generator[Say, Heard, Mapping[str, Any]]:
        """Exchange one value per agent by commit and reveal, and return all values in order of agent id."""
        config = self._agent_config
        secret, context = config.private["secret"], config.context(name)
        opened = yield from sealed(
            config.agent, value, routes.agents, routes.diameter, secret, context, accepts
        )
        if opened.broken:
            raise AgentError(
                f"{name}: " + "; ".join(f"agent {i} {reason}" for i, reason in opened.broken.items())
            )
        return opened.values


def require_matching_digests(digests: Mapping[str, object], what: str) -> None:
    """Raise an error that names the agents whose digest differs from the most common one."""
    usual = Counter(digests.values()).most_common(1)[0][0]
    if differing := [i for i, digest in digests.items() if digest != usual]:
        raise AgentError(
            f"{what} differs between agent {', '.join(differing)} and the others; "
            "expected the same deterministic code at every agent"
        )

"""The purpose of each scenario key, by the name of its pydantic model.

The entry ``""`` holds the keys that have the same purpose in several models.
"""

from __future__ import annotations

_SAMPLED = "a distribution to sample per agent and good, one number for all, or one number per good"

MEANINGS: dict[str, dict[str, str]] = {
    "": {
        "seed": "the seed of this table's random values",
        "sigma": "the slope of the utility at 0 (log-cosh: at its centre, without the term in `low`)",
        "kind": "the variant of this table",
        "name": "the mechanism to run",
        "parameters": "the rule for choosing the public constants",
        "delta": "the price scale",
        "solver": "the method for reaching the equilibrium: best responses or a price search",
        "unguaranteed": "whether to run without a proof of convergence, and so without guarantees",
        "eta": "a public bound on the curvature of every utility",
        "loss": "the probability that a message is lost",
        "duplicate": "the probability that a message arrives twice",
        "reorder": "the probability that a message is held back, so that later ones overtake it",
        "delay": "the range of extra delay per message, in seconds",
        "at": "the time of the event, in seconds",
        "down": "the seconds until the restart",
        "lasts": "the duration, in seconds",
        "family": "the functional form of the utilities",
        "w": "the weight that multiplies the utility",
        "s": "the amount beyond which the marginal utility falls markedly",
        "alpha": "the exponent of an alpha-fair utility: the larger, the faster marginal utility falls",
        "theta": "the coefficient of x^2 in a quadratic utility",
        "edges": "the edges of the graph",
        "file": "a graph file, relative to the scenario file",
        "format": "the format of the file",
        "encoding": "the character encoding of the file",
        "names": "whether agents are named after the ids or the labels of the file's nodes",
    },
    "ConvexEnvironment": {
        "periods": "the number of periods",
        "hours": "the length of a period",
        "tariff": "the price of a unit of energy, paid to the outside",
        "limits": "the shared limits, by name",
        "agents": "each agent's device",
    },
    "ConvexLimit": {
        "upper": "the largest load",
        "lower": "the smallest load",
        "equal": "the required load",
        "agents": "the members, each with the coefficient 1",
        "coefficients": "the weight of each member's use in the load",
    },
    "ClearingMechanism": {"prices": "the rule that searches for prices"},
    "ConvexDevice": {
        "device": "the kind of device",
        "power": "a load's use, or another device's largest power",
        "energy": "the energy that a vehicle needs",
        "arrive": "a vehicle's first period",
        "depart": "the first period in which a vehicle is gone",
        "efficiency": "the fraction of energy that charging or discharging keeps",
        "quadratic": "the hourly cost per squared power",
        "capacity": "the energy that a battery holds",
        "start": "the initial stored energy or room temperature",
        "end": "a battery's least final energy",
        "wear": "the cost per unit of energy charged or discharged",
        "cop": "the heat delivered per unit of electric energy",
        "resistance": "the building's thermal resistance",
        "capacitance": "the building's heat capacity",
        "outside": "the outside temperature",
        "low": "the lowest temperature or output",
        "high": "the highest temperature or output",
        "discomfort": "the hourly cost per squared degree from the middle of the range",
        "linear": "the cost per unit of energy generated",
        "points": "a piecewise linear hourly cost",
        "ramp": "the largest change of output per hour",
        "q": "a program's linear cost",
        "U": "the map from a program's variables to its use",
        "u": "the constant part of the use",
        "P": "the matrix of the quadratic cost z'Pz/2",
        "r": "the constant cost",
        "A": "the matrix of the equations",
        "b": "the right-hand side of the equations",
        "G": "the matrix of the inequalities and cones",
        "h": "the right-hand side of the inequalities and cones",
        "second_order": "the sizes of the second-order cones that follow the inequalities",
        "exponential": "the number of exponential cones in the last rows",
        "function": "the function that builds a cvxpy model",
        "parameters": "further arguments of that function",
    },
    "GraphGenerator": {
        "agents": "the number of agents",
        "branching": "the number of children of an inner node",
        "p": "the probability of an edge (small-world: of rewiring an edge)",
        "neighbours": "the number of nearest neighbours of each agent before rewiring",
        "links": "the number of existing agents that each new agent connects to",
        "degree": "the number of neighbours of each agent",
        "rows": "the number of rows",
        "columns": "the number of columns",
        "chords": "the number of one-way edges added to the cycle",
        "generator": "the kind of graph",
    },
    "Scenario": {
        "name": "the name of the scenario, used in the run id",
        "title": "the heading of the result table",
        "seed": "the seed for every table that sets none",
        "defaults": "the edition of the default settings; a stored run keeps the edition it was made with",
        "topology": "the communication graph",
        "environment": "the resource to allocate, or the problem to solve",
        "utilities": "the agents' private utilities",
        "mechanism": "the mechanism and its parameters",
        "learning": "the learning dynamic",
        "synchrony": "synchronous rounds or asynchronous mode",
        "stopping": "the stopping rule and the required accuracy",
        "broker": "the MQTT broker and client",
        "recovery": "the handling of killed processes and silent neighbours",
        "faults": "the faults to inject",
        "record": "the measurements to record",
    },
    "Explicit": {
        "nodes": "the agent ids",
        "edges": "the edges: [i, j] means that i listens to j",
        "directed": "whether edges are one-way",
        "labels": "display names by agent id",
    },
    "GraphFile": {
        "directed": "whether edges are one-way",
        "component": "whether to use the whole graph or its largest connected component",
    },
    "FromLinks": {"links": "the graph that connects the users of each link"},
    "PrivateGoodsSection": {
        "capacities": "the available amount of each good",
        "at_most": "whether capacities are upper limits that need not be used up",
        "floor": "the lower bound on every agent's share",
        "ceiling": "the upper bound on every agent's share",
        "floors": "lower bounds by agent, which override `floor`",
        "ceilings": "upper bounds by agent, which override `ceiling`",
    },
    "PublicGoodsSection": {"features": "the dimension of the public good"},
    "ConsensusEnvironment": {"values": "the agents' private inputs"},
    "NetworkEnvironment": {
        "links": "explicit links, or the rows of linear constraints",
        "backbone": "a physical network whose edges become links",
        "flows": "the flows through the backbone; each flow is an agent",
        "groups": "agents that receive the same stream or share a public good",
        "floor": "the lower bound on demands, 0 by default; linear constraints only",
        "ceilings": "the upper bound on the demand of an agent that no row limits; linear constraints only",
        "valuations": "the agents' utilities",
    },
    "LinkSection": {
        "capacity": "the capacity of the link",
        "agents": "the users of the link",
        "coefficients": "the capacity that each user needs per unit of its allocation",
        "relays": "agents that forward the link's messages without using it",
    },
    "Backbone": {
        "edges": "the physical links",
        "demands": "the selection of the file's traffic demands that become flows",
        "capacity": "the capacity of edges that specify none",
        "directed": "whether an edge carries traffic in one direction only",
    },
    "Flow": {
        "source": "the node where the flow starts",
        "target": "the node where the flow ends",
        "path": "the rank of the flow's path among all paths, ordered by length",
        "coefficient": "the link capacity that one unit of the flow needs",
        "group": "the multicast group that the flow belongs to",
    },
    "Valuations": {
        "families": "the utility families, assigned to the agents in rotation",
        "agents": "explicit utilities by agent",
    },
    "QuadraticFamily": {
        "theta": f"the coefficient of x^2: {_SAMPLED}",
        "sigma": f"the slope at 0: {_SAMPLED}",
    },
    "QuadraticFormFamily": {"curvature": f"the eigenvalues of minus the Hessian: {_SAMPLED}"},
    "LogCoshFamily": {
        "low": f"the curvature far from the centre: {_SAMPLED}",
        "high": f"the curvature at the centre: {_SAMPLED}",
        "centre": f"the amount at which the curvature is largest: {_SAMPLED}",
        "width": f"the width of the region of high curvature: {_SAMPLED}",
    },
    "CustomFamily": {
        "class_": "the utility class, searched on Python's path and then beside the scenario file",
        "parameters": "the arguments of the class, either common to all agents or sampled",
    },
    "UtilityFamily": {"agents": "explicit parameters by agent, instead of sampled ones"},
    "Quadratic": {"theta": "the coefficient of x^2", "sigma": "the slope at 0"},
    "QuadraticForm": {"hessian": "the second derivatives, a symmetric matrix with negative eigenvalues"},
    "LogCosh": {
        "low": "the curvature far from the centre",
        "high": "the curvature at the centre",
        "centre": "the amount at which the curvature is largest",
        "width": "the width of the region of high curvature",
    },
    "GoodsMechanismSection": {"xi": "the damping of proxies"},
    "SummaryMechanism": {
        "variant": "the variant of the contract",
        "cap": "the largest weight that an agent may have",
    },
    "ConsensusMechanism": {
        "primitive": "the consensus algorithm",
        "rho": "a bound on the second largest absolute eigenvalue, used for acceleration",
        "f": "the number of Byzantine agents to tolerate",
        "diameter": "a known bound on the diameter, which replaces discovery",
    },
    "NetworkMechanism": {
        "balance": "the kind of budget balance",
        "eta": "the weight of the tax term on unused capacity; derived from the problem by default",
        "xi": "the weight of multicast's second such term; derived by default",
        "zeta": "the weight of the tax term on guesses of the scaling factor; derived by default",
        "prices": "the price update rule",
        "kappa": "a factor on the step size of price updates",
        "gamma": "the constant step size of price updates",
        "start": "the initial price of every link; 0 by default",
        "exchange": "the method by which the users of a link share their messages",
        "moves": "the number of price updates per allocation; by default as many as fit into 2D rounds",
    },
    "Learning": {
        "dynamics": "the rule that turns received messages into beliefs",
        "k": "the number of rounds to average",
    },
    "Synchrony": {
        "mode": "whether agents wait for each round's messages or run asynchronously",
        "tick": "the seconds between an agent's steps in asynchronous mode",
    },
    "Stopping": {
        "rule": "the method for detecting that all agents have converged",
        "tolerance": "the guaranteed accuracy, relative to `scale`; for averages, absolute if set, "
        "otherwise relative to the range of the inputs",
        "scale": "the size of allocation that the tolerance is relative to",
        "max_rounds": "the number of rounds after which agents stop even if they have not converged",
    },
    "Broker": {
        "server": "the embedded broker to start",
        "client": "the agents' MQTT library",
        "connections": "one per agent or one per process; the broker cannot tell apart agents that share one",
        "port": "the port of the embedded broker",
        "url": "the address of an existing broker",
        "ca": "the authority that must have signed the broker's certificate",
        "cert": "the client certificate",
        "key": "the private key of the client certificate",
    },
    "Recovery": {
        "restart": "whether to restart killed processes, including the embedded broker",
        "durable": "the failures that an agent's state survives: none, process crashes, or machine crashes",
        "on_down": "whether the other agents wait for an agent that is down or continue without it",
        "capacity": "whether each component of a split network uses the whole capacity or its share",
        "grace": "the seconds that an agent may be silent before the others continue without it",
    },
    "Faults": {
        "until": "the time at which losses, duplicates and delays end",
        "slow": "the slowdown factor by agent",
        "link": "fault rates for individual links",
        "event": "scheduled faults",
        "storm": "a random fault schedule",
    },
    "LinkFaults": {"links": "the links that these rates apply to"},
    "Crash": {"agents": "the agents to kill"},
    "Amnesia": {"agents": "the agents to kill and whose stores to delete"},
    "Pause": {"agents": "the agents to pause"},
    "Cut": {"links": "the links to cut"},
    "Partition": {"groups": "the groups of agents to separate"},
    "BrokerKill": {"forget": "whether the broker loses its retained messages"},
    "Leave": {"agents": "the agents that leave permanently"},
    "Join": {"agents": "the agents that start late"},
    "Storm": {
        "between": "the time interval in which events start",
        "crash": "the number of crashes",
        "amnesia": "the number of crashes with state loss",
        "pause": "the number of pauses",
        "cut": "the number of cut links",
        "partition": "the number of partitions",
        "broker_kill": "the number of broker crashes",
        "leave": "the number of agents that leave permanently",
        "join": "the number of agents that start late",
        "lasts": "the range of the events' durations",
    },
    "Record": {
        "every": "the number of rounds between an agent's recorded rows",
        "agents": "the largest number of agents to record",
        "plot": "whether to draw a convergence plot at the end",
    },
}


def meaning(names: tuple[str, ...], key: str, *, needed: bool = True) -> str:
    """Return the purpose of a scenario key.

    Args:
        names: the class names of the model and its bases, in method resolution order.
        key: the name of the model's field.
        needed: whether a missing entry is an error; otherwise the result is empty. Mechanisms can describe
            their keys with ``Field(title=...)`` instead.
    Raises:
        KeyError: if a needed entry is missing.
    """
    for name in (*names, ""):
        if key in MEANINGS.get(name, {}):
            return MEANINGS[name][key]
    if not needed:
        return ""
    raise KeyError(f"{names[0]}.{key} is not described; add it to docs/generate/meanings.py")

"""Who there is in a deployment, who may do what at its broker, and what each process is told."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from vicinal.broker import access
from vicinal.broker.transport import Address
from vicinal.node.protocol.imports import PROTOCOL
from vicinal.runner.commands.compose.faults import PROXY_PORT, harm_of, reach_of
from vicinal.runner.launch.parties import parties_of
from vicinal.runner.launch.processes import distribute
from vicinal.runner.launch.start_message import sealed, start_message

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.broker.access import Grant
    from vicinal.node.protocol.part import AgentConfig
    from vicinal.runner.commands.compose.faults import FaultTargets
    from vicinal.runner.launch.parties import HostGroupPlan
    from vicinal.topologies import LoadedScenario

Guest = Literal["password", "certificate"]

# Inside the containers.
SECRETS = "/run/secrets"
STORE = "/var/lib/vicinal"
BROKER, PORT, GUEST_PORT = "broker", 8883, 8884
RECORDER = "recorder"
GUEST = "guest"
# Of a NATS cluster in pods: the names that its chart gives the servers, and the file of its users.
SERVERS = tuple(f"{BROKER}-{k}.{BROKER}-headless" for k in range(3))
NATS_USERS = "broker-users.conf"
# Ports of a Linux bridge, which Docker's networks are: 2 ** 10 but for number 0. Each container takes one.
MOST_CONTAINERS = 1023


@dataclass(frozen=True, slots=True)
class HostPlan:
    """One process that carries agents.

    Attributes:
        service: its name in the compose file; the file of its part is called the same.
        agents: ids, ascending.
    """

    service: str
    agents: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class DeploymentPlan:
    """A deployment.

    Attributes:
        name: of the project.
        seats: the processes that carry the agents.
        restart: whether killed processes are started again; durable: whether they then remember.
        modules: files of the user's beside the scenario that agents and recorder import.
        guest: how programs outside are let in to the broker; None: they are not.
        page: whether a page shows the run.
        harm: what the faults of the scenario befall; None without any.
        unordered: whether the recorder may be started before the broker, as pods are.
        nats: whether the broker is a NATS cluster, and not Mosquitto.
    """

    name: str
    seats: tuple[HostPlan, ...]
    restart: bool
    durable: bool
    modules: tuple[str, ...]
    guest: Guest | None
    page: bool = False
    harm: FaultTargets | None = None
    unordered: bool = False
    nats: bool = False

    @property
    def containers(self) -> int:
        """How many there are: those of the agents, the broker, the recorder, perhaps the page."""
        return len(self.seats) + 2 + self.page


def plan_of(
    loaded: LoadedScenario, hosts: int | None, guest: Guest | None, *, page: bool = False
) -> DeploymentPlan:
    """What a scenario comes to, carried by one process per agent or by so many hosts.

    Raises:
        UserError: if its faults cannot be made to happen.
    """
    if hosts is None:
        seats = tuple(HostPlan(f"agent-{agent}", (agent,)) for agent in loaded.agents)
    else:
        shares = distribute(loaded.agents, hosts, loaded.graph)
        seats = tuple(HostPlan(f"host-{k}", tuple(sorted(share))) for k, share in enumerate(shares))
    recovery = loaded.spec.recovery
    return DeploymentPlan(
        # Docker takes no capitals, and nothing but letters and digits in the first place.
        name=f"vicinal-{str(loaded.spec.name).lower()}",
        seats=seats,
        restart=recovery.restart,
        durable=recovery.durable != "none",
        modules=tuple(path.name for path in loaded.own_modules),
        guest=guest,
        page=page,
        harm=harm_of(loaded, [seat.agents for seat in seats]),
    )


def secrets_of(loaded: LoadedScenario, plan: DeploymentPlan, run: str) -> dict[str, str]:
    """The files that nobody but their reader may see, by name, without those of TLS. Made anew in each call.

    ``<service>.json`` is all that a process is told, ``recorder.json`` and ``scenario.json`` what the
    recorder is; ``broker-acl`` and ``broker-passwords`` (the graph, and hashes) are the broker's.
    """
    parts = sealed(loaded.parts(run))
    shared = loaded.spec.broker.connections == "host"
    parties = parties_of(loaded, parts, [seat.agents for seat in plan.seats]) if shared else None
    grants = _grants(run, plan, parts, parties, shared=shared)
    recorder, judge, observer = (
        access.recorder_grant(run),
        access.judge_grant(run),
        access.observer_grant(run),
    )
    place = Address(BROKER, PORT, tls=True, ca=f"{SECRETS}/ca.pem").place()
    harm, agents_place = plan.harm, place
    if harm is not None and harm.messages:
        agents_place = {**place, "host": RECORDER, "port": PROXY_PORT}
    client = loaded.spec.broker.client
    files = {path.name: path.read_text("utf-8") for path in loaded.own_modules}
    for k, seat in enumerate(plan.seats):
        start = _start(loaded, seat, parts, grants, agents_place)
        party = {"party": parties[k].start} if parties is not None else {}
        files[f"{seat.service}.json"] = _json({**start, **party, **({"watched": True} if plan.nats else {})})
    files["recorder.json"] = _json(
        {
            "run": run,
            "client": client,
            "broker": place,
            "recorder": _credentials(recorder),
            "judge": _credentials(judge),
            **({"patient": True} if plan.unordered else {}),
            **({"hosts": [party.seat.agent for party in parties]} if parties is not None else {}),
            # The recorder tells the page, in the run's directory.
            **({"observer": _credentials(observer)} if plan.page else {}),
            **({"faults": reach_of(harm, [seat.agents for seat in plan.seats], SECRETS)} if harm else {}),
        }
    )
    files["scenario.json"] = _json(loaded.resolved())
    users = [*grants.values(), recorder, judge, *([observer] if plan.page else [])]
    if plan.nats:
        files[NATS_USERS] = access.nats_users(users)
    else:
        files["broker-acl"] = access.mosquitto_acl(users)
        files["broker-passwords"] = access.mosquitto_passwords(users)
    if plan.guest is not None:
        # Everything but this run: it is the agents' own.
        files["guest-acl"] = f"user {GUEST}\ntopic deny {run}/#\ntopic readwrite #\n"
    if plan.guest == "password":
        visitor = access.Grant(GUEST, access.new_password(), (), ())
        files["guest-passwords"] = access.mosquitto_passwords([visitor])
        files["guest-password"] = visitor.password
    return files


def mosquitto_conf(plan: DeploymentPlan) -> str:
    """The configuration of the broker: TLS only, no anonymous users, nobody beyond the graph."""
    certificate = f"certfile {SECRETS}/broker.pem\nkeyfile {SECRETS}/broker-key.pem\n"
    text = access.mosquitto_config("0.0.0.0", PORT, f"{SECRETS}/broker-acl", f"{SECRETS}/broker-passwords")
    text += certificate
    if plan.guest is None:
        return text
    # Users of one listener are nobody at the other: a guest may open many connections, so here client ids are
    # not user names, and no agent is to come in this way and take the client id of another.
    text = "per_listener_settings true\n" + text + f"\nlistener {GUEST_PORT} 0.0.0.0\n" + certificate
    text += f"allow_anonymous false\nacl_file {SECRETS}/guest-acl\n"
    if plan.guest == "password":
        return text + f"password_file {SECRETS}/guest-passwords\n"
    return text + f"cafile {SECRETS}/ca.pem\nrequire_certificate true\nuse_identity_as_username true\n"


def _grants(
    run: str,
    plan: DeploymentPlan,
    parts: Mapping[str, AgentConfig],
    parties: Sequence[HostGroupPlan] | None,
    *,
    shared: bool,
) -> dict[str, Grant]:
    """Agent or, if the agents of a process share one connection, service -> its user."""
    if parties is not None:
        return {
            seat.service: access.reporting(
                access.party_grant(run, str(k), party.seat, seat.agents), run, seat.agents
            )
            for k, (seat, party) in enumerate(zip(plan.seats, parties, strict=True))
        }
    if shared:
        return {
            seat.service: access.reporting(
                access.host_grant(run, seat.service, [parts[agent] for agent in seat.agents]),
                run,
                seat.agents,
            )
            for seat in plan.seats
        }
    return {
        agent: access.reporting(access.agent_grant(run, agent, part.hears, part.heard_by), run, [agent])
        for agent, part in parts.items()
    }


def _start(
    loaded: LoadedScenario,
    seat: HostPlan,
    parts: Mapping[str, AgentConfig],
    grants: Mapping[str, Grant],
    place: Mapping[str, Any],
) -> dict[str, Any]:
    recovery, shared = loaded.spec.recovery, grants.get(seat.service)
    own: Sequence[str] = seat.agents if shared is None else ()
    return start_message(
        [parts[agent] for agent in seat.agents],
        place,
        client=loaded.spec.broker.client,
        protocol=PROTOCOL,
        access={agent: _credentials(grants[agent]) for agent in own} if shared is None else None,
        shared=_credentials(shared) if shared is not None else None,
        stores={agent: f"{STORE}/{agent}" for agent in seat.agents} if recovery.durable != "none" else {},
        sync=recovery.durable == "round",
        import_path=[SECRETS] if loaded.own_modules else [],
        patient=True,  # nobody starts containers in an order that could be relied on
    )


def _credentials(grant: Grant) -> dict[str, str | None]:
    # Mosquitto takes the user name for the client id anyway.
    return {"user": grant.user, "password": grant.password, "client_id": grant.user}


def _json(data: Any) -> str:
    return json.dumps(data, indent=1, allow_nan=False) + "\n"

"""Plan a deployment: its processes, their broker permissions and their configuration files."""

import hashlib
import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Literal

from vicinal._base.build import build_id
from vicinal._deploy.compose.faults import PROXY_PORT, fault_injector_settings, find_fault_targets
from vicinal._deploy.compose.memory_limits import MemoryLimits, compute_memory_limits
from vicinal._results.record.run_files.stored_arrays import list_agents_arrays
from vicinal.broker import access, topics
from vicinal.broker.transport import Address
from vicinal.broker.workload import DEFAULT_WORKLOAD, Workload
from vicinal.node._arrays.returned import attach_arrays
from vicinal.node._user_code.imports import DEFAULT_PROTOCOL
from vicinal.node._user_code.scripts.secret_texts import read_code_with_secrets
from vicinal.runner._launch.broker_users import connection_credentials, create_agent_grant, create_host_grant
from vicinal.runner._launch.hosts.host_groups import plan_host_groups, uses_local_delivery
from vicinal.runner._launch.hosts.placement import place_agents
from vicinal.runner._launch.hosts.start_message import build_start_message, tag_with_launch_id
from vicinal.runner._launch.hosts.start_tree import find_initial_downtime, plan_start_tree
from vicinal.runner._launch.workload import workload_with_reports

if TYPE_CHECKING:
    from vicinal._deploy.compose.faults import FaultTargets
    from vicinal.broker.access import Grant
    from vicinal.node.protocol.agent_config import AgentConfig
    from vicinal.runner._launch.hosts.host_groups import HostGroupPlan
    from vicinal.topologies import LoadedScenario

GuestAuthentication = Literal["password", "certificate"]

# Paths, commands, host names and ports as seen from inside the containers.
SECRETS_PATH = "/run/secrets"
STORE_PATH = "/var/lib/vicinal"
AGENT_COMMAND = (
    "python",
    "-P",
    "-m",
    "vicinal.node",
    "--part",
    f"{SECRETS_PATH}/part.json",
    "--stay",
    "--quiet",
)
BROKER = "broker"
PORT = 8883
GUEST_PORT = 8884
RECORDER = "recorder"
GUEST = "guest"
READER = "reader"
READER_FILE = "mosquitto_sub"  # the program takes its default options from a file of its own name
# For a NATS broker on Kubernetes: the host names that the Helm chart gives the servers, and the file that
# lists the broker's users.
CLUSTER_SERVERS = tuple(f"{BROKER}-{k}.{BROKER}-headless" for k in range(3))
NATS_USERS_FILE = "broker-users.conf"
# The maximum number of containers in a Compose project. Each container takes one port of the Docker network's
# Linux bridge, which has 2 ** 10 - 1 usable ports.
MAX_CONTAINERS = 1023
# Async agents begin without a missing container after this long. The times are a choice. An engine starts
# only a few containers at once, so a larger project gets longer.
START_WAIT_SECONDS = 30.0
START_WAIT_SECONDS_PER_CONTAINER = 1.0
# On Kubernetes, this replaces START_WAIT_SECONDS, and is also how long the recorder waits for progress. A
# cluster may have to start a node and pull the image before a pod can run.
CLUSTER_WAIT_SECONDS = 900.0


@dataclass(frozen=True, slots=True)
class Site:
    """Where the processes of a deployment find the broker and their files.

    Attributes:
        broker: the broker's address.
        files: the folder with the user's modules and the arrays.
        stores: the folder for the agents' durable state.
        any_run: whether the permissions hold for every run id, so that the files serve several runs.
            The judge may then also acknowledge measurements.
        has_existing_broker: whether the broker is the user's own, at which all use the login of ``broker``.
        passwords: by user name, those to use instead of new ones.
    """

    broker: Address
    files: str
    stores: str
    any_run: bool = False
    has_existing_broker: bool = False
    passwords: Mapping[str, str] = field(default_factory=dict, repr=False)

    def keep_password(self, grant: Grant) -> Grant:
        """Return the grant with its user's known password, if there is one."""
        return replace(grant, password=self.passwords.get(grant.user, grant.password))

    def credentials(self, grant: Grant) -> dict[str, str | None]:
        """Return the user name, password and client id of a connection."""
        if self.has_existing_broker:
            return connection_credentials(grant, self.broker, own=False)
        # Use the user name as the client id, because Mosquitto replaces the id with that name anyway.
        return {"user": grant.user, "password": self.keep_password(grant).password, "client_id": grant.user}


CONTAINERS = Site(Address(BROKER, PORT, tls=True, ca=f"{SECRETS_PATH}/ca.pem"), SECRETS_PATH, STORE_PATH)


@dataclass(frozen=True, slots=True)
class HostPlan:
    """A process that runs one or more agents.

    Attributes:
        service: the Compose service name, which also names the process's configuration file.
        agents: the agents' ids, in ascending order.
        arrays: the files of the kept arrays that these agents may see.
    """

    service: str
    agents: tuple[str, ...]
    arrays: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DeploymentPlan:
    """The processes and settings of a deployment.

    Attributes:
        name: the project name.
        seats: the processes that run the agents.
        restart: whether killed processes are restarted.
        modules: the user's modules in the scenario's directory, which agents and the recorder import.
        guest: how external clients authenticate with the broker, or None to admit none.
        page: whether to serve a web page that shows the run.
        harm: the targets of the scenario's faults, or None without faults.
        unordered: whether the recorder may start before the broker, as on Kubernetes.
        nats: whether the broker is a NATS cluster instead of Mosquitto.
        workload: what the broker's limits must allow for.
        arrays: the files of all kept arrays, which the recorder needs.
        attaches_arrays: whether a process's configuration holds its arrays, since all have the same mounts.
        reader: whether ``mosquitto_sub`` in the broker's container may read the agents' messages.
        restarts_by_hand: whether someone may stop and start an agent's container, even without ``restart``.
    """

    name: str
    seats: tuple[HostPlan, ...]
    restart: bool
    modules: tuple[str, ...]
    guest: GuestAuthentication | None
    _limits: MemoryLimits
    page: bool = False
    harm: FaultTargets | None = None
    unordered: bool = False
    nats: bool = False
    workload: Workload = DEFAULT_WORKLOAD
    arrays: tuple[str, ...] = ()
    attaches_arrays: bool = False
    reader: bool = False
    restarts_by_hand: bool = False

    @property
    def has_stores(self) -> bool:
        """Whether each process has a volume, in which it counts its starts and keeps any durable state."""
        return self.restart or self.restarts_by_hand

    @property
    def containers(self) -> int:
        """The number of containers: those of the agents, the broker, the recorder and the optional
        web page.
        """
        return len(self.seats) + 2 + self.page


def plan_deployment(
    loaded: LoadedScenario,
    hosts: int | None,
    guest: GuestAuthentication | None,
    *,
    page: bool = False,
    memory: Sequence[str] = (),
    adds_packages: bool = False,
    reader: bool = False,
) -> DeploymentPlan:
    """Plan a deployment with ``hosts`` processes, or one process per agent if ``hosts`` is None.

    ``memory`` holds the values of the option ``--memory``, and ``adds_packages`` is true if the images get
    the user's packages.

    Raises:
        UserError: if a memory limit is invalid, or the scenario's faults cannot be injected in containers.
    """
    if hosts is None:
        host_plans = tuple(HostPlan(f"agent-{i}", (i,)) for i in (*loaded.agents, *loaded._worlds))
    else:
        shares = place_agents(loaded, hosts)
        host_plans = tuple(HostPlan(f"host-{k}", tuple(sorted(share))) for k, share in enumerate(shares))
    recovery = loaded.spec.recovery
    return DeploymentPlan(
        # A Docker project name must be lowercase and start with a letter or digit.
        name=f"vicinal-{str(loaded.spec.name).lower()}",
        seats=tuple(
            replace(host, arrays=tuple(list_agents_arrays(loaded, host.agents))) for host in host_plans
        ),
        restart=recovery.restart,
        modules=tuple(read_code_with_secrets(loaded._bundle)),
        guest=guest,
        page=page,
        harm=find_fault_targets(loaded, [host.agents for host in host_plans]),
        _limits=compute_memory_limits(
            loaded, [host.agents for host in host_plans], memory, adds_packages=adds_packages
        ),
        workload=workload_with_reports(loaded),
        arrays=tuple(loaded.array_files),
        reader=reader,
    )


def secret_name_for_file(file: str) -> str:
    """Return the name of the Docker or Kubernetes secret that holds a file. File names with characters that
    secrets do not allow, such as slashes or spaces, are replaced by a hash.
    """
    if re.fullmatch(r"[A-Za-z0-9_.-]+", file):
        return file
    return f"code-{hashlib.sha256(file.encode()).hexdigest()[:16]}"


def generate_secret_files(
    loaded: LoadedScenario, plan: DeploymentPlan, run: str, site: Site = CONTAINERS
) -> dict[str, bytes]:
    """Return the contents of the deployment's secret files by file name, with the user's files and arrays,
    but without the TLS certificates and keys. Each call generates new passwords.

    ``<service>.json`` is the complete configuration of an agent process. The recorder reads ``recorder.json``
    and ``scenario.json``. The broker reads ``broker-acl`` (permissions from the graph) and
    ``broker-passwords`` (password hashes).
    """
    secrets = _SecretFiles(loaded, plan, run, site)
    texts = secrets.build_host_files() | secrets.build_recorder_files()
    texts |= secrets.build_broker_files() | secrets.build_guest_files()
    files = read_code_with_secrets(loaded._bundle) | {name: text.encode() for name, text in texts.items()}
    return files | {name: file.read_bytes() for name, file in loaded.array_files.items()}


class _SecretFiles:
    """The new credentials of a deployment, and the files that give each process its part of them."""

    def __init__(self, loaded: LoadedScenario, plan: DeploymentPlan, run: str, site: Site) -> None:
        self._loaded = loaded
        self._plan = plan
        self._run = run
        self._site = site
        self._configs = configs = tag_with_launch_id(loaded.parts(run))
        self._shares = [host.agents for host in plan.seats]
        shared = loaded.spec.broker.connections != "agent"
        self._host_groups = plan_host_groups(loaded, configs, self._shares) if shared else None
        granted_run = "+" if site.any_run else run  # MQTT's wildcard for one level
        self._grants = _create_agent_grants(granted_run, plan, configs, self._host_groups, shared=shared)
        self._recorder = access.recorder_grant(granted_run)
        self._judge = access.judge_grant(granted_run)
        self._observer = access.observer_grant(granted_run)
        if site.any_run:
            self._allow_acknowledgements(granted_run, shared=shared)
        self._start_tree = plan_start_tree(loaded, configs, self._shares)
        self._wait = {}
        # People start machines by hand, so those wait without a limit.
        if self._start_tree and site is CONTAINERS:
            seconds = CLUSTER_WAIT_SECONDS if plan.unordered else START_WAIT_SECONDS
            self._wait["start_wait"] = seconds + START_WAIT_SECONDS_PER_CONTAINER * len(plan.seats)

    def _allow_acknowledgements(self, run: str, *, shared: bool) -> None:
        self._judge = access.allow_acknowledgements(self._judge, run, self._configs, as_writer=True)
        if shared:
            served = {host.service: host.agents for host in self._plan.seats}
        else:
            served = {i: (i,) for i in self._configs}
        for name, agents in served.items():
            self._grants[name] = access.allow_acknowledgements(
                self._grants[name], run, agents, as_writer=False
            )

    def build_host_files(self) -> dict[str, str]:
        """Return the configuration of each agent process."""
        loaded = self._loaded
        plan = self._plan
        site = self._site
        broker = site.broker.place()
        if plan.harm is not None and plan.harm.messages:
            broker = {**broker, "host": RECORDER, "port": PROXY_PORT}
        files = {}
        for k, host in enumerate(plan.seats):
            start = _host_start_message(loaded, host, self._configs, self._grants, broker, site)
            start["build"] = build_id()
            if loaded._runs_function:
                start["arrays_in"] = site.files
                if plan.attaches_arrays:
                    start = attach_arrays(start)
            if k in self._start_tree:
                start |= {"start_tree": self._start_tree[k], **self._wait}
                start["idle_until"] = find_initial_downtime(loaded, host.agents)
            if uses_local_delivery(loaded):
                start["local_delivery"] = True
            if self._host_groups is not None:
                start["party"] = self._host_groups[k].start
            if plan.nats:
                start |= {"watched": True, "embedded": True}
            if site.has_existing_broker:
                start["external"] = True
            files[f"{host.service}.json"] = _encode_json(start)
        return files

    def build_recorder_files(self) -> dict[str, str]:
        """Return the recorder's settings and the scenario."""
        settings: dict[str, object] = {
            "run": self._run,
            "build": build_id(),
            "client": self._loaded.spec.broker.client,
            "broker": self._site.broker.place(),
            "recorder": self._site.credentials(self._recorder),
            "judge": self._site.credentials(self._judge),
            "shares": self._shares,
            **self._wait,
        }
        if self._plan.unordered:
            settings["patient"] = True
        if self._host_groups is not None:
            settings["hosts"] = [host_group.seat.agent for host_group in self._host_groups]
        if self._plan.page:
            # The recorder writes these credentials to the run directory, where the page's server reads them.
            settings["observer"] = self._site.credentials(self._observer)
        if self._plan.harm:
            settings["faults"] = fault_injector_settings(self._plan.harm, self._shares, SECRETS_PATH)
        return {
            "recorder.json": _encode_json(settings),
            "scenario.json": _encode_json(self._loaded.resolved()),
        }

    def build_broker_files(self) -> dict[str, str]:
        """Return the broker's users and their permissions, and the options of the reader, if any."""
        files = {}
        users = [*self._grants.values(), self._recorder, self._judge]
        if self._plan.page:
            users.append(self._observer)
        if self._plan.reader:
            reader = access.Grant(READER, access.new_password(), (), topics.all_messages(self._run))
            users.append(reader)
            files[READER_FILE] = (
                f"-p {PORT}\n--cafile {SECRETS_PATH}/ca.pem\n-u {READER}\n-P {reader.password}\n"
            )
        users = [self._site.keep_password(user) for user in users]
        if self._plan.nats:
            files[NATS_USERS_FILE] = access.nats_users(users)
        else:
            files["broker-acl"] = access.mosquitto_acl(users)
            files["broker-passwords"] = access.mosquitto_passwords(users)
        return files

    def build_guest_files(self) -> dict[str, str]:
        """Return the files for clients outside the project, which may use every topic except this run's."""
        if self._plan.guest is None:
            return {}
        files = {"guest-acl": f"user {GUEST}\ntopic deny {self._run}/#\ntopic readwrite #\n"}
        if self._plan.guest == "password":
            guest = access.Grant(GUEST, access.new_password(), (), ())
            files["guest-passwords"] = access.mosquitto_passwords([guest])
            files["guest-password"] = guest.password
        return files


def mosquitto_conf(plan: DeploymentPlan) -> str:
    """Return the Mosquitto configuration: TLS only, no anonymous users, permissions from the graph."""
    certificate = f"certfile {SECRETS_PATH}/broker.pem\nkeyfile {SECRETS_PATH}/broker-key.pem\n"
    text = access.mosquitto_config(
        "0.0.0.0", PORT, f"{SECRETS_PATH}/broker-acl", f"{SECRETS_PATH}/broker-passwords", plan.workload
    )
    text += certificate
    # Started as user 0, as under rootless Docker, Mosquitto would change to its own user, which a container
    # without capabilities cannot do. Under any other user, the line has no effect.
    text += "user root\n"
    if plan.guest is None:
        return text
    # Give external (guest) clients their own broker port. It accepts any client id, because a guest may open
    # many connections. Agents cannot log in on that port, since there an agent could connect with another
    # agent's client id.
    text = "per_listener_settings true\n" + text + f"\nlistener {GUEST_PORT} 0.0.0.0\n" + certificate
    text += f"allow_anonymous false\nacl_file {SECRETS_PATH}/guest-acl\n"
    if plan.guest == "password":
        return text + f"password_file {SECRETS_PATH}/guest-passwords\n"
    return text + f"cafile {SECRETS_PATH}/ca.pem\nrequire_certificate true\nuse_identity_as_username true\n"


def _create_agent_grants(
    run: str,
    plan: DeploymentPlan,
    configs: Mapping[str, AgentConfig],
    host_groups: Sequence[HostGroupPlan] | None,
    *,
    shared: bool,
) -> dict[str, Grant]:
    """Create the broker accounts for a deployment's agents. Each agent gets its own account, unless the
    agents in a container share one connection and therefore one account.
    """
    if host_groups is not None:
        return {
            host.service: access.allow_reporting(
                access.party_grant(run, str(k), host_group.seat, host.agents), run, host.agents
            )
            for k, (host, host_group) in enumerate(zip(plan.seats, host_groups, strict=True))
        }
    if shared:
        return {
            host.service: access.allow_reporting(
                create_host_grant(run, host.service, [configs[agent] for agent in host.agents]),
                run,
                host.agents,
            )
            for host in plan.seats
        }
    return {
        agent: access.allow_reporting(create_agent_grant(run, config), run, [agent])
        for agent, config in configs.items()
    }


def _host_start_message(
    loaded: LoadedScenario,
    host: HostPlan,
    configs: Mapping[str, AgentConfig],
    grants: Mapping[str, Grant],
    broker_settings: Mapping[str, object],
    site: Site,
) -> dict[str, object]:
    recovery, shared = loaded.spec.recovery, grants.get(host.service)
    logins = {agent: site.credentials(grants[agent]) for agent in host.agents} if shared is None else None
    return build_start_message(
        [configs[agent] for agent in host.agents],
        broker_settings,
        client=loaded.spec.broker.client,
        protocol=DEFAULT_PROTOCOL,
        access=logins,
        shared=site.credentials(shared) if shared is not None else None,
        # A volume may outlive its run, so each run has a folder of its own.
        stores={agent: f"{site.stores}/{configs[agent].run}/{agent}" for agent in host.agents}
        if recovery.durable != "none"
        else {},
        sync=recovery.durable == "round",
        import_path=[site.files] if loaded.own_modules else [],
        patient=True,  # containers start in no reliable order, so wait for the broker
        step_timeout=loaded.spec.synchrony.step_timeout,
    )


def _encode_json(data: object) -> str:
    return json.dumps(data, indent=1, allow_nan=False) + "\n"

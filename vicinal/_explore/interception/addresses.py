"""The IP addresses of simulated agents, and the answers to their look-ups."""

import functools
import ipaddress
import socket
from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal.node._values.nodes import Nodes

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig

Address = tuple[str, int]

# The functions of `socket` that `Resolver` replaces. `getfqdn` calls two of them.
LOOK_UPS = ("getaddrinfo", "gethostbyaddr", "gethostbyname", "gethostbyname_ex", "gethostname", "getnameinfo")
_FIRST_IP = ipaddress.ip_address("198.18.0.1")  # RFC 2544 reserves this range for tests
_LOCAL_HOSTS = ("", "localhost", "127.0.0.1", "::1", "0.0.0.0", "::")
_SPECIAL_IPS = {"localhost": "127.0.0.1", "": "0.0.0.0", "<broadcast>": "255.255.255.255"}


@functools.lru_cache(maxsize=1)
def _assign_ips(agents: tuple[str, ...]) -> tuple[dict[str, str], dict[str, str]]:
    ips = {name: str(_FIRST_IP + index) for index, name in enumerate(sorted(agents))}
    return ips, {ip: name for name, ip in ips.items()}


def _to_text(host: str | bytes) -> str:
    return host.decode() if isinstance(host, bytes) else host


class Resolver:
    """Translates between ids and IP addresses for one agent.

    Args:
        agents: the ids of all agents of the run.
        on_unreachable: called with a description of a look-up that fails.
    """

    def __init__(
        self, config: AgentConfig, agents: tuple[str, ...], on_unreachable: Callable[[str], None]
    ) -> None:
        self._config = config
        self._ips, self._ids = _assign_ips(agents)
        self._on_unreachable = on_unreachable
        self._ids_by_node = {str(node): agent for node, agent in Nodes(config._nodes).ids.items()}

    def is_agent_ip(self, host: str | bytes) -> bool:
        """Return whether a host is the IP address of an agent."""
        return _to_text(host) in self._ids

    def is_linked_both_ways(self, host: str) -> bool:
        """Return whether a connection can reach the agent with this id."""
        config = self._config
        return host == config.agent or (host in config.out_neighbours and host in config.in_neighbours)

    def is_this_machine(self, host: str | bytes) -> bool:
        """Return whether a host is a name such as "localhost", or the address of a neighbour called so."""
        text = _to_text(host)
        return self._ids.get(text, text).replace("_", ".") in _LOCAL_HOSTS

    def to_id(self, address: Address) -> Address:
        """Return an address with an agent's id in place of its IP address, or of a name for this machine."""
        host = self._to_name(address[0])
        if host in _LOCAL_HOSTS and host not in self._config.out_neighbours:
            host = self._config.agent
        return self._ids.get(host, host), int(address[1])

    def to_ip(self, address: Address) -> Address:
        """Return an address with an agent's IP address in place of its id."""
        host, port = address
        return self._ips.get(host, host), port

    # The functions of `socket`

    def gethostname(self) -> str:
        return str(self._config.agent)

    def gethostbyname(self, host: str | bytes) -> str:
        name = self._to_name(host)
        try:
            return self._ips.get(name) or _SPECIAL_IPS.get(name) or str(ipaddress.IPv4Address(name))
        except ValueError:
            self._on_unreachable(f"looks up {name!r:.100}, which is unknown")
            raise socket.gaierror(socket.EAI_NONAME, f"no simulated agent is called {name!r}") from None

    def gethostbyname_ex(self, host: str | bytes) -> tuple[str, list[str], list[str]]:
        return _to_text(host), [], [self.gethostbyname(host)]

    def gethostbyaddr(self, host: str | bytes) -> tuple[str, list[str], list[str]]:
        ip = self.gethostbyname(host)
        name = self._find_name(ip)
        if name is None:
            raise socket.herror(1, f"no simulated agent has the address {ip}")
        return name, [], [ip]

    def getnameinfo(self, address: Address, flags: int) -> tuple[str, str]:
        ip = self.gethostbyname(address[0])
        name = None if flags & socket.NI_NUMERICHOST else self._find_name(ip)
        return name or ip, str(address[1])

    def getaddrinfo(
        self,
        host: str | bytes | None,
        port: str | int | None,
        family: int = 0,
        type: int = 0,
        proto: int = 0,
        flags: int = 0,
    ) -> list[tuple[int, int, int, str, Address]]:
        if family not in (socket.AF_UNSPEC, socket.AF_INET):
            raise socket.gaierror(socket.EAI_FAMILY, "only IPv4 is simulated")
        if host is None:
            host = "" if flags & socket.AI_PASSIVE else "localhost"
        ip = self.gethostbyname(host)
        if flags & socket.AI_NUMERICHOST and host and ip != _to_text(host):
            raise socket.gaierror(socket.EAI_NONAME, f"{host!r} is not an IP address")
        if isinstance(port, str) and port[:1].isalpha():
            port = socket.getservbyname(port)
        kinds = ((socket.SOCK_STREAM, socket.IPPROTO_TCP), (socket.SOCK_DGRAM, socket.IPPROTO_UDP))
        return [
            (socket.AF_INET, kind, protocol, "", (ip, int(port or 0)))
            for kind, protocol in kinds
            if type in (0, kind) and proto in (0, protocol)
        ]

    def _to_name(self, host: str | bytes) -> str:
        """Return a host as text, or the id of the neighbour that has its name. Ids have "_" for each dot."""
        text = _to_text(host)
        if text in self._ids_by_node and text not in self._ids:  # `str(node)` is a host too
            return self._ids_by_node[text]
        name = text.replace(".", "_")
        return name if name in self._config.out_neighbours and text not in self._ids else text

    def _find_name(self, ip: str) -> str | None:
        return "localhost" if ip == _SPECIAL_IPS["localhost"] else self._ids.get(ip)

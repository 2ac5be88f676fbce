"""Run a Compose project without Docker, starting each service's command as a local process.

Each process gets a directory with exactly the secrets that its container would have. Only paths, ports and
host names are rewritten; commands and configuration are otherwise used as generated.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self

import yaml

from tests.ports import choose_free_port
from vicinal.broker.embedded import find_server

if TYPE_CHECKING:
    from vicinal._deploy.compose.project import ComposeProject

# Seconds to wait for a service. This is ten times as long as it takes on a busy machine.
WAIT = 60.0


class Deployment:
    """A Compose project whose services run as local processes.

    Attributes:
        document: the parsed compose file.
        ports: the local port that replaces each port in the file.
        processes: each service's process.
    """

    def __init__(self, project: ComposeProject) -> None:
        self.project = project
        self.document: dict[str, Any] = yaml.safe_load((project.out / "compose.yaml").read_text())
        self.ports = {port: choose_free_port() for port in (8883, 8884, 8885, 8886, 8230)}
        self.processes: dict[str, subprocess.Popen[str]] = {}
        # Avoid pytest's temporary directory, because the unprivileged broker process cannot access it.
        self.root = Path(tempfile.mkdtemp(prefix="vicinal-deployment-"))
        self.root.chmod(0o755)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            self.stop()
        finally:
            shutil.rmtree(self.root)

    # -- Emulation of Docker commands --

    def up(self, service: str) -> subprocess.Popen[str]:
        """Start a service, or restart it if it has ended."""
        definition, folder = self.document["services"][service], self.folder(service)
        if service == "broker":
            config = folder / "mosquitto.conf"
            if not config.exists():
                config.write_text(self.rewritten(service, (self.project.out / "mosquitto.conf").read_text()))
            command = [find_server("mosquitto"), "-c", str(config)]
        else:
            command = [self.rewritten(service, word) for word in definition["command"]]
            words = {
                "python": [sys.executable],
                "vicinal": [sys.executable, "-P", "-m", "vicinal"],
            }
            command = [*words[command[0]], *command[1:]]
        with (folder / "out").open("a") as out, (folder / "err").open("a") as err:
            self.processes[service] = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                cwd=self.rewritten(service, definition.get("working_dir", "")) or folder,
                # Run only the broker as an unprivileged user. The other services need the Python interpreter,
                # which may be accessible only to root.
                **(self._as_owner() if service == "broker" else {}),
            )
        return self.processes[service]

    def healthy(self, service: str) -> None:
        """Wait until a service's own health check passes."""
        kind, *test = self.document["services"][service]["healthcheck"]["test"]
        command = [self.rewritten(service, word).replace("$$", "$") for word in test]
        command = ["sh", "-c", *command] if kind == "CMD-SHELL" else command
        command = [sys.executable, *command[1:]] if command[0] == "python" else command
        deadline = time.monotonic() + WAIT
        while subprocess.run(command, capture_output=True).returncode:
            assert self.processes[service].poll() is None, f"{service} has ended: {self.err(service)}"
            assert time.monotonic() < deadline, f"{service} is not healthy: {self.err(service)}"
            time.sleep(0.05)

    def all_up(self) -> None:
        """Start all services in the order that ``depends_on`` requires."""
        waiting = dict(self.document["services"])
        while waiting:
            ready = [s for s, d in waiting.items() if not set(d.get("depends_on", ())) & set(waiting)]
            for service in ready:
                for needed in waiting.pop(service).get("depends_on", ()):
                    self.healthy(needed)
                self.up(service)

    def exit_code_from(self, service: str, within: float = WAIT) -> int:
        """Wait for one service to exit, stop the others, and return its exit code."""
        code = self.processes[service].wait(within)
        self.stop()
        return code

    def stop(self, *services: str) -> None:
        """Send SIGTERM to the given services (default: all), and SIGKILL to any that do not exit."""
        told = [self.processes[service] for service in services or self.processes]
        living = [process for process in told if process.poll() is None]
        for process in living:
            process.send_signal(signal.SIGTERM)
        for process in living:
            try:
                process.wait(WAIT)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    # -- Emulation of a container's file system --

    def folder(self, service: str) -> Path:
        """Return a service's private directory, creating it with its secrets on first use."""
        folder = self.root / service
        if not folder.exists():
            (folder / "tmp").mkdir(parents=True)
            (folder / "store").mkdir()
            secrets = folder / "secrets"
            secrets.mkdir()
            for mount in self.document["services"][service].get("secrets", ()):
                source, target = (
                    (mount, mount) if isinstance(mount, str) else (mount["source"], mount["target"])
                )
                file = self.project.out / self.document["secrets"][source]["file"]
                target = target.removeprefix("/run/secrets/")
                (secrets / target).parent.mkdir(parents=True, exist_ok=True)
                if file.suffix == ".npy":
                    shutil.copyfile(file, secrets / target)
                else:
                    (secrets / target).write_text(self.rewritten(service, file.read_text()))
                (secrets / target).chmod(file.stat().st_mode & 0o777)
                os.chown(secrets / target, *self.project.owner)
        return folder

    def rewritten(self, service: str, text: str) -> str:
        """Replace container paths, host names and ports in ``text`` with their local equivalents."""
        folder = self.root / service
        for there, here in (
            ("/run/secrets", str(folder / "secrets")),
            ("/var/lib/vicinal", str(folder / "store")),
            ("/tmp/alive", str(folder / "tmp" / "alive")),
            ("/tmp/ready", str(folder / "tmp" / "ready")),
            ("${VICINAL_RUNS:-./runs}", "./runs"),
            ("${VICINAL_RUN:-run}", self.project.run),
            ("0.0.0.0", "127.0.0.1"),
            ('"host": "broker"', '"host": "localhost"'),
            ('"host": "recorder"', '"host": "localhost"'),
            ("recorder:8886", "localhost:8886"),
        ):
            text = text.replace(there, here)
        # Match whole numbers only, because a temporary folder's name may contain a port's digits.
        text = re.sub(r"\b\d{4}\b", lambda port: str(self.ports.get(int(port[0]), port[0])), text)
        return str(self.project.out / "runs") if text == "/runs" else text

    def err(self, service: str) -> str:
        """Return a service's standard error so far."""
        return (self.folder(service) / "err").read_text()

    def out(self, service: str) -> str:
        """Return a service's standard output so far."""
        return (self.folder(service) / "out").read_text()

    def _as_owner(self) -> dict[str, Any]:
        if os.geteuid():
            return {}
        user, group = self.project.owner
        return {"user": user, "group": group, "extra_groups": []}

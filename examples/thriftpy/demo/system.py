"""The databases and processes of one version of the shop."""

import os
import random
import secrets
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, TextIO

import psycopg
from holdfast_client import migrate

from shop import database_of, port_of

SERVICES = ("accounts", "stock", "shipping", "orders")
WAIT_SECONDS = 90


class System:
    """`version` is the name of a folder. The ExitStack `cleanup` kills the processes."""

    def __init__(self, version: str, cleanup: ExitStack) -> None:
        self.version = version
        self._cleanup = cleanup
        self._log = cleanup.enter_context(Path(os.environ["LOG_FOLDER"], f"{version}.log").open("w"))
        self._processes: dict[str, subprocess.Popen[str]] = {}

    def start(self) -> None:
        ports = free_ports()
        if self.version == "with_holdfast":
            os.environ["SHOP_TOKEN"] = secrets.token_hex(16)
        for service, port in zip(SERVICES, ports, strict=False):
            os.environ[f"{service.upper()}_PORT"] = str(port)
            url = f"{os.environ['POSTGRES_URL']}{self.version}_{service}"
            os.environ[f"{service.upper()}_DATABASE_URL"] = url
            if service != "orders":
                execute(service, Path(f"shop/{service}.sql").read_text())
            if self.version == "without_holdfast":
                execute(service, Path("without_holdfast/tables.sql").read_text())
            else:
                with psycopg.connect(url) as db:
                    migrate(db)
        if self.version == "with_holdfast":
            os.environ["CHECKOUT_PORT"] = str(next(ports))
            execute("orders", Path("with_holdfast/checkout.sql").read_text())
            self.launch("checkout")
        self.launch(*SERVICES)

    def launch(self, *services: str) -> None:
        for service in services:
            command = [sys.executable, "-m", f"{self.version}.{service}"]
            if (self.version, service) == ("with_holdfast", "orders"):
                command = [
                    os.environ["NODE"],
                    os.environ["HOLDFAST_CLI"],
                    "serve",
                    "with_holdfast/holdfast.json",
                ]
            self._processes[service] = self.spawn(command, stdout=self._log)
        wait_for("the services to listen", lambda: all(map(self._is_listening, services)))

    def kill(self, service: str) -> None:
        self._processes[service].kill()
        self._processes[service].wait()

    def spawn(self, command: list[str], stdout: int | TextIO = subprocess.PIPE) -> subprocess.Popen[str]:
        process = subprocess.Popen(command, stdout=stdout, stderr=self._log, text=True)
        self._cleanup.enter_context(process)
        self._cleanup.callback(process.kill)
        return process

    def _is_listening(self, service: str) -> bool:
        if self._processes[service].poll() is not None:
            raise RuntimeError(f"{service} has exited; see {self._log.name}")
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port_of(service))) == 0


def execute(service: str, text: str, values: Sequence[object] | None = None) -> list[Any]:
    with psycopg.connect(database_of(service)) as db:
        cursor = db.execute(text, values)
        return cursor.fetchall() if cursor.description else []


def wait_for[T](subject: str, attempt: Callable[[], T]) -> T:
    """Calls `attempt` until it returns a truthy value, and returns that value. Ignores ConnectionError."""
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        with suppress(ConnectionError):
            if result := attempt():
                return result
        time.sleep(0.1)
    raise TimeoutError(f"waited {WAIT_SECONDS} seconds for {subject}")


def free_ports() -> Iterator[int]:
    """Returns a free port outside the range that outgoing connections use.

    Otherwise an outgoing connection could take the port of a killed service before it restarts.
    """
    for port in random.sample(range(20_000, 30_000), 100):
        with suppress(OSError):
            socket.create_server(("127.0.0.1", port)).close()
            yield port

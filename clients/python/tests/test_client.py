"""`Client` and plain thriftpy2 against a process of `holdfast serve`."""

import os
import signal
import socket
import sqlite3
import ssl
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import thriftpy2
from thriftpy2.rpc import client_context
from thriftpy2.transport import TFramedTransportFactory

from holdfast_client import HoldfastError, check_fence
from holdfast_client.client import Client

DIST = Path(__file__).parents[3] / "packages/holdfast/dist"
CLI = ["node", DIST / "cli/main.js"]
TOKEN = "a token for the tests"


class Served:
    def __init__(self, file, *options):
        self.command = [*CLI, "serve", *options]
        self.store = f"sqlite:{file}"
        self.port = 0
        self.start()

    def start(self):
        env = {**os.environ, "HOLDFAST_TOKEN": TOKEN, "HOLDFAST_STORE": self.store}
        self.process = subprocess.Popen(
            [*self.command, "--thrift", str(self.port)], env=env, stderr=subprocess.PIPE, text=True
        )
        line = next(line for line in self.process.stderr if "listening for Thrift on 127.0.0.1:" in line)
        self.port = int(line.rpartition(":")[2])

    def client(self, host="127.0.0.1", **options):
        return Client(host, self.port, **{"token": TOKEN, "timeout_ms": 60_000, **options})

    @contextmanager
    def paused(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        self.process.communicate()
        self.process = None

    def close(self):
        if self.process is None:
            return
        self.process.terminate()
        _, errors = self.process.communicate()
        assert self.process.returncode == 0, errors
        assert TOKEN not in errors


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    file = tmp_path_factory.mktemp("served") / "store.db"
    subprocess.run([*CLI, "migrate", "--store", f"sqlite:{file}"], check=True)
    return file


@pytest.fixture(scope="module")
def server(file):
    module = Path(__file__).with_name("served.mjs")
    with closing(Served(file, "--module", module, "--max-payload-bytes", "200000")) as server:
        yield server


@pytest.fixture
def client(server):
    with server.client() as client:
        yield client


@contextmanager
def fails(code, outcome="not-applied"):
    with pytest.raises(HoldfastError) as caught:
        yield
    assert (caught.value.code, caught.value.outcome) == (code, outcome)


def until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_starts_signals_and_reads_a_saga(client):
    text = "ü😀" * 30_000
    for _ in range(2):
        client.start_saga("echo", text, id="a")
    with fails("SAGA_ID_TAKEN"):
        client.start_saga("echo", 2, id="a")
    with fails("THRIFT_MALFORMED"):
        client.start_saga("echo", text * 5, id="b")
    with fails("SAGA_NOT_FOUND"):
        client.read_saga("b")
    assert client.read_saga("a", wait_timeout_ms=20).state == "running"
    assert client.signal_saga("a", "go", [1.5], signal_id="1")
    assert client.read_saga("a", wait_timeout_ms=60_000).output == {"input": text, "signal": [1.5]}
    assert not client.signal_saga("a", "go")


def test_reports_a_failed_saga_without_its_stack(client):
    client.start_saga("broken", id="broken")
    saga = client.read_saga("broken", wait_timeout_ms=60_000)
    assert (saga.state, saga.reason) == ("failed", "Error: sold out")


def test_preserves_all_64_bits_of_ids(client):
    assert client.next_ids(5) == [0, 2**53 + 1, 2**63 - 1, 2**63, 2**64 - 1]


def test_serves_plain_thriftpy2_with_the_idl_of_the_npm_package(server):
    idl = thriftpy2.load(str(DIST / "holdfast.thrift"))
    with client_context(
        idl.Holdfast, "127.0.0.1", server.port, trans_factory=TFramedTransportFactory(), socket_timeout=60_000
    ) as plain:
        until(plain.health)
        plain.authenticate(TOKEN)
        assert plain.nextIds(5)[2:] == [2**63 - 1, -(2**63), -1]
        held = plain.acquireLock("plain", 600_000)
        assert plain.renewLock(held) > 590_000
        assert plain.releaseLock(held)
        held.token = 2**63 - 1
        with pytest.raises(idl.Conflict, match=str(held.token)):
            plain.renewLock(held)
        with pytest.raises(idl.Invalid):
            plain.nextIds(2**31 - 1)


@pytest.mark.parametrize("token", [None, TOKEN[:-1], TOKEN + "ü"])
def test_rejects_a_wrong_token(server, token):
    with server.client(token=token) as client:
        for _ in range(2):
            with fails("UNAUTHORIZED"):
                client.acquire("a")


def test_never_passes_a_late_reply_to_the_next_call(server):
    with server.client(timeout_ms=1_000) as client:
        client.acquire("opens the connection")
        with server.paused():
            with fails("SERVER_UNAVAILABLE", "unknown"):
                client.acquire("late", wait_timeout_ms=0)
            with fails("SERVER_UNAVAILABLE", "not-applied"):
                client.acquire("never sent", wait_timeout_ms=0)
        assert client.acquire("next").name == "next"


def test_threads_share_a_client_and_exclude_each_other(client):
    tokens = []

    def work(_):
        with client.lock("shared") as lock:
            before = list(tokens)
            client.health()
            tokens[:] = [*before, lock.token]

    with ThreadPoolExecutor(8) as threads:
        list(threads.map(work, range(80)))
    assert len(tokens) == 80 and tokens == sorted(set(tokens))


def test_a_forked_child_has_its_own_connections(client):
    client.health()
    pid = os.fork()
    is_right = False
    try:
        is_right = all(client.acquire(f"{pid}/{i}").name == f"{pid}/{i}" for i in range(30))
    finally:
        if pid == 0:
            os._exit(0 if is_right else 1)
    assert is_right and os.waitpid(pid, 0)[1] == 0


def test_the_lock_of_a_killed_client_expires_and_its_token_is_stale(server, client, file):
    code = f"""import os; from holdfast_client.client import Client
with Client("127.0.0.1", {server.port}, token={TOKEN!r}).lock("killed", ttl_ms=2000) as lock:
    print(lock.token, lock.holder, flush=True); os.kill(os.getpid(), 9)"""
    token, holder = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True
    ).stdout.split()
    with client.lock("killed") as lock, closing(sqlite3.connect(file)) as db:
        check_fence(db, lock.name, lock.token, lock.holder)
        with fails("STALE_FENCE"):
            check_fence(db, lock.name, int(token), holder)


def test_a_block_reports_a_lock_that_was_not_renewed(server, client):
    with fails("LOCK_LOST", "unknown"), client.lock("lost", ttl_ms=2_000) as lock, server.paused():
        until(lambda: not lock.is_held())


def test_a_block_releases_after_an_error_and_allows_an_early_release(client):
    with pytest.raises(KeyError), client.lock("block"):
        raise KeyError
    with client.lock("block", wait_timeout_ms=0) as lock:
        assert lock.release()


def test_a_block_renews_across_a_crash_of_the_server(file):
    # Start the replacement server in advance, because on a busy machine a start can outlast the lease.
    with closing(Served(file)) as server, closing(Served(file)) as successor, server.client() as client:
        ids = client.next_ids(10_000)
        with client.lock("restart", ttl_ms=10_000) as lock:
            first_end = time.monotonic() + 10
            server.kill()
            with fails("SERVER_UNAVAILABLE"):
                lock.renew()
            client._connections._port = successor.port
            with fails("LOCK_NOT_ACQUIRED"):
                client.acquire("restart", wait_timeout_ms=int((first_end - time.monotonic()) * 1_000) + 500)
        assert len({*ids, *client.next_ids(10_000)}) == 20_000


def test_tls_is_verified_and_survives_junk(file, tmp_path):
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(f"{request} -out cert -keyout key".split(), cwd=tmp_path, check=True)
    trusting = ssl.create_default_context(cafile=tmp_path / "cert")
    with closing(Served(file, "--tls-cert", tmp_path / "cert", "--tls-key", tmp_path / "key")) as server:
        for host, context in [
            ("127.0.0.1", None),
            ("127.0.0.1", ssl.create_default_context()),
            ("localhost", trusting),
        ]:
            with fails("SERVER_UNAVAILABLE"):
                server.client(host, ssl_context=context).health()
        address = ("127.0.0.1", server.port)
        with trusting.wrap_socket(socket.create_connection(address), server_hostname=address[0]) as corrupt:
            os.write(corrupt.fileno(), b"\x17\x03\x03\x00\x40" + bytes(500))
        with socket.create_connection(address) as stalled, server.client(ssl_context=trusting) as client:
            stalled.sendall(b"\x16\x03\x01")
            with client.lock("tls"):
                assert len(client.next_ids(10_000)) == 10_000

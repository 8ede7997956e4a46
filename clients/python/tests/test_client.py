"""The clients and plain thriftpy2 against the Thrift server."""

import asyncio
import os
import socket
import sqlite3
import ssl
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
import thriftpy2
from serving import Served
from support import DIST, TOKEN, raises, until
from thriftpy2.protocol import TCompactProtocolFactory
from thriftpy2.rpc import client_context
from thriftpy2.transport import TBufferedTransportFactory, TFramedTransportFactory

from holdfast_client import WorkFailedError, WorkPendingError, check_fence
from holdfast_client.client import AsyncClient, Client


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with closing(Served(tmp_path_factory.mktemp("served"), {"maxConnections": 20})) as server:
        yield server


@pytest.fixture
def client(server):
    with server.client() as client:
        yield client


@pytest.fixture(scope="module")
def typescript(server):
    command = ["node", Path(__file__).with_name("served.mjs"), f"sqlite:{server.store}", TOKEN]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        with Client("127.0.0.1", int(process.stdout.readline()), token=TOKEN, timeout_ms=60_000) as client:
            yield client
        process.kill()


@contextmanager
def fails(code, outcome="not-applied"):
    with raises(code) as caught:
        yield
    assert caught.value.outcome == outcome


def take(client, name, **options):
    with client.lock(name, **options) as lock:
        return lock


def test_starts_signals_and_reads_a_saga(typescript):
    client, text = typescript, "ü😀" * 30_000
    for _ in range(2):
        client.start_work("echo", text, id="a")
    with fails("WORK_ID_TAKEN"):
        client.start_work("echo", 2, id="a")
    with fails("THRIFT_MALFORMED"):
        client.start_work("echo", text * 5, id="b")
    with fails("WORK_NOT_FOUND"):
        client.read_work("b")
    assert client.read_work("a", wait_timeout_ms=20).state in ("queued", "running", "waiting")
    with pytest.raises(WorkPendingError):
        client.result("a", wait_timeout_ms=20)
    assert client.signal_saga("a", "go", [1.5], signal_id="1")
    assert client.result("a", wait_timeout_ms=60_000) == {"input": text, "signal": [1.5]}
    assert not client.signal_saga("a", "go")


def test_debounces_a_saga(typescript):
    first, other, last = (typescript.start_work("index", {"id": id, "n": n}) for n, id in enumerate("aba"))
    assert first == last != other
    assert typescript.result(first, wait_timeout_ms=60_000) == {"id": "a", "n": 2}
    with fails("CONFIG_INVALID"):
        typescript.start_work("index", {"id": "a"}, id="a")
    with fails("CONFIG_INVALID"):
        typescript.start_work("echo", 1)


def test_reports_a_failed_saga_without_its_stack(typescript):
    typescript.start_work("broken", id="broken")
    saga = typescript.read_work("broken", wait_timeout_ms=60_000)
    assert (saga.state, saga.message, saga.reason) == ("failed", "Error: sold out", None)
    assert saga.progress == typescript.read_work("broken").progress == {"stage": "reserve"}


@pytest.mark.parametrize("name", ["refuse", "parent"])
def test_reports_the_reason_and_details_of_a_refusal(typescript, name):
    typescript.start_work(name, id=name)
    with pytest.raises(WorkFailedError) as caught:
        typescript.result(name, wait_timeout_ms=60_000)
    assert (caught.value.step, caught.value.reason, caught.value.details) == (
        "pay",
        "no_money",
        {"missing": 4711},
    )


def test_encodes_and_decodes_ids_in_the_same_format_as_typescript(typescript, client):
    numbers = [0, 2**53 + 1, 2**63 - 1, 2**63, 2**64 - 1]
    ids = typescript.next_ids(5, prefix="ORD")
    code = (
        f"for (const n of {[str(n) for n in numbers]}) console.log(m.defineIdType('ORD').encode(BigInt(n)))"
    )
    printed = subprocess.check_output(
        ["node", "-e", f"import('holdfast/id').then((m) => {{ {code} }})"], text=True
    )
    assert ids == printed.split()
    assert [typescript.decode_id(id, prefix="ORD") for id in ids] == [
        (n, n >> 48, n % 2**48) for n in numbers
    ]
    for wrong in (ids[0], "z" * 11, "0" * 10, "0" * 10 + "é", 5):
        with fails("PAYLOAD_INVALID"):
            client.decode_id(wrong)
    first, second = map(client.decode_id, client.next_ids(2))
    assert second.sequence == first.sequence + 1


@pytest.mark.parametrize("transport", [TBufferedTransportFactory(), TFramedTransportFactory()])
def test_a_plain_thriftpy2_client_works_with_the_idl_from_the_npm_package(server, transport):
    idl = thriftpy2.load(str(DIST / "holdfast.thrift"))
    address = (idl.Holdfast, "127.0.0.1", server.port)
    with client_context(*address, trans_factory=transport, socket_timeout=60_000) as plain:
        until(plain.health)
        plain.authenticate(TOKEN)
        assert len(set(plain.nextIds(10_000))) == 10_000
        held = plain.acquireLock("plain", 600_000)
        assert plain.renewLock(held) > 590_000
        assert plain.releaseLock(held)
        held.token = 2**63 - 1
        with pytest.raises(idl.Conflict, match=str(held.token)):
            plain.renewLock(held)
        with pytest.raises(idl.Invalid):
            plain.nextIds(2**31 - 1)


def test_tells_a_compact_protocol_client_to_use_the_binary_protocol(server):
    idl = thriftpy2.load(str(DIST / "holdfast.thrift"))
    with client_context(
        idl.Holdfast, "127.0.0.1", server.port, proto_factory=TCompactProtocolFactory()
    ) as plain:
        with pytest.raises(Exception, match="use the binary protocol"):
            plain.health()


@pytest.mark.parametrize("token", [None, TOKEN[:-1], TOKEN + "u"])
def test_rejects_a_wrong_token(server, token):
    with server.client(token=token) as client:
        for _ in range(2):
            with fails("UNAUTHORIZED"):
                take(client, "a")


def test_never_passes_a_late_reply_to_the_next_call(server):
    with server.client(timeout_ms=1_000) as client:
        take(client, "opens the connection")
        with server.paused():
            with fails("SERVER_UNAVAILABLE", "unknown"):
                take(client, "late", wait_timeout_ms=0)
            with fails("SERVER_UNAVAILABLE", "not-applied"):
                take(client, "never sent", wait_timeout_ms=0)
        assert take(client, "next").name == "next"


def test_a_function_decorated_with_a_lock_runs_in_one_thread_at_a_time(client):
    counts = []

    @client.lock("shared")
    def work(_):
        before = list(counts)
        client.health()
        counts[:] = [*before, len(before)]

    with ThreadPoolExecutor(6) as threads:
        list(threads.map(work, range(40)))
    assert counts == list(range(40))


def test_a_coroutine_decorated_with_a_lock_runs_in_one_task_at_a_time(server):
    client, inside = server.client(AsyncClient), []

    @client.lock("payout")
    async def payout(n):
        inside.append(n)
        await client.health()
        assert inside.pop() == n and not inside
        return n

    async def main():
        return await asyncio.gather(*map(payout, range(5)))

    for _ in range(2):  # the second event loop cannot use the connections of the first
        assert asyncio.run(main()) == [0, 1, 2, 3, 4]
    client.close()


def test_the_lock_decorator_rejects_code_that_would_run_after_the_release(server, client):
    async def coroutine(): ...

    async def stream():
        yield

    for lazy in (coroutine, stream, lambda: (yield)):
        with fails("CONFIG_INVALID"):
            client.lock("a")(lazy)
    with fails("CONFIG_INVALID"):
        client.lock("a")(lambda: coroutine())()
    with fails("CONFIG_INVALID"):
        server.client(AsyncClient).lock("a")(stream)


def test_an_async_lock_is_renewed_and_a_cancelled_leader_resigns(server):
    async def main():
        async with server.client(AsyncClient) as client:
            terms = asyncio.Queue()

            async def lead():
                async with client.elect("job", ttl_ms=3_000) as term:
                    terms.put_nowait(term)
                    await asyncio.Event().wait()

            leader = asyncio.create_task(lead())
            first = await terms.get()
            follower = asyncio.create_task(lead())
            await asyncio.sleep(3.2)
            assert first.is_held() and terms.empty()
            leader.cancel()
            assert (await terms.get()).token > first.token and not first.is_held()
            follower.cancel()
            await asyncio.wait([leader, follower])

    asyncio.run(main())


@pytest.mark.parametrize("share_the_client", [True, False])
def test_many_lock_waiters_do_not_keep_the_holder_from_renewing(server, client, share_the_client):
    entered = []

    def wait():
        with (
            server.client() as own,
            (client if share_the_client else own).lock("report", wait_timeout_ms=100_000),
        ):
            entered.append(1)

    waiters = [threading.Thread(target=wait) for _ in range(25)]
    with client.lock("report", ttl_ms=3_000) as lock:
        for waiter in waiters:
            waiter.start()
        first_end = time.monotonic() + 3
        with server.client() as other:  # a new holder can connect too
            assert take(other, "free").name == "free"
        time.sleep(max(0, first_end - time.monotonic()))
        assert lock.is_held() and not entered
    for waiter in waiters:
        waiter.join()
    assert len(entered) == 25


def test_a_forked_child_has_its_own_connections(client):
    client.health()
    pid = os.fork()
    is_right = False
    try:
        is_right = all(take(client, f"{pid}/{i}").name == f"{pid}/{i}" for i in range(15))
    finally:
        if pid == 0:
            os._exit(0 if is_right else 1)
    assert is_right and os.waitpid(pid, 0)[1] == 0


def test_the_lock_of_a_killed_client_expires_and_its_token_is_stale(server, client):
    code = f"""import os; from holdfast_client.client import Client
with Client("127.0.0.1", {server.port}, token={TOKEN!r}, fence=False).lock("killed", ttl_ms=2000) as lock:
    print(lock.token, lock.holder, flush=True); os.kill(os.getpid(), 9)"""
    token, holder = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True
    ).stdout.split()
    with client.lock("killed") as lock, closing(sqlite3.connect(server.store, timeout=60)) as db:
        check_fence(db, lock)
        with fails("STALE_FENCE"):
            check_fence(db, SimpleNamespace(name="killed", token=int(token), holder=holder))


def test_a_with_block_raises_if_its_lock_was_not_renewed(server, client):
    with fails("LOCK_LOST", "unknown"), client.lock("lost", ttl_ms=2_000) as lock, server.paused():
        until(lambda: not lock.is_held())


def test_a_with_block_releases_its_lock_after_an_error(client):
    with pytest.raises(KeyError), client.lock("block"):
        raise KeyError
    with client.lock("block", wait_timeout_ms=0), fails("LOCK_NOT_ACQUIRED"):
        take(client, "block", wait_timeout_ms=0)


def test_a_with_block_keeps_its_lock_across_a_server_crash(server):
    # Fail over to the module's running server. On a busy machine, a restart could take longer than the lease.
    hosts = ["127.0.0.1", f"127.0.0.1:{server.port}"]
    with closing(Served(server.store.parent)) as doomed, doomed.client(host=hosts) as client:
        ids = client.next_ids(10_000)
        with client.lock("restart", ttl_ms=5_000):
            first_end = time.monotonic() + 5
            doomed.kill()
            with fails("LOCK_NOT_ACQUIRED"):
                take(client, "restart", wait_timeout_ms=int((first_end - time.monotonic()) * 1_000) + 500)
        assert len({*ids, *client.next_ids(10_000)}) == 20_000


def test_the_client_verifies_certificates_and_the_server_survives_corrupt_tls_records(tmp_path):
    request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(f"{request} -out cert -keyout key".split(), cwd=tmp_path, check=True)
    trusting = ssl.create_default_context(cafile=tmp_path / "cert")
    tls = {"certFile": str(tmp_path / "cert"), "keyFile": str(tmp_path / "key")}
    with closing(Served(tmp_path, {"tls": tls})) as server:
        for host, context in [
            ("127.0.0.1", None),
            ("127.0.0.1", ssl.create_default_context()),
            ("localhost", trusting),
        ]:
            with fails("SERVER_UNAVAILABLE"):
                server.client(host=host, ssl_context=context).health()
        address = ("127.0.0.1", server.port)
        with trusting.wrap_socket(socket.create_connection(address), server_hostname=address[0]) as corrupt:
            os.write(corrupt.fileno(), b"\x17\x03\x03\x00\x40" + bytes(500))
        with socket.create_connection(address) as stalled, server.client(ssl_context=trusting) as client:
            stalled.sendall(b"\x16\x03\x01")
            with client.lock("tls"):
                assert len(client.next_ids(10_000)) == 10_000
        assert len(asyncio.run(server.client(AsyncClient, ssl_context=trusting).next_ids(2))) == 2


@pytest.mark.parametrize("bug", [lambda _: len(None), lambda db: db.execute("select totl")])
def test_raises_a_bug_under_a_lock_to_the_caller_with_its_line(client, bug):
    errors = (TypeError, sqlite3.OperationalError)
    with closing(sqlite3.connect(":memory:")) as db, pytest.raises(errors) as caught, client.lock("account"):
        bug(db)
    assert caught.traceback[-1].frame.code.raw is bug.__code__

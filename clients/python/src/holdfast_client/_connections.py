"""The connection pool of a client. Each call uses one connection exclusively until its reply arrives."""

import asyncio
import os
import socket
import ssl
import threading
import time
from collections.abc import Awaitable, Sequence
from contextlib import suppress
from itertools import count
from typing import Any

from ._wire import IDL, LIMIT_BYTES, THRIFT, Memory, check_struct, protocol_of
from .errors import InvalidArgumentError, Outcome, UnavailableError, error_of

_IDLE_MAX = 16
_IDLE_SECONDS = 30  # half of the server's default idle timeout
_CONNECT_SECONDS = 3  # the connect timeout for each server except the last
_TRANSPORT_ERRORS = (OSError, EOFError, ValueError, THRIFT.TException)

type Address = tuple[str, int]


class Connections:
    def __init__(
        self,
        addresses: Sequence[Address],
        token: str | None,
        ssl_context: ssl.SSLContext | None,
        is_async: bool,
    ) -> None:
        self.is_async = is_async
        self.held_locks: set[object] = set()
        self._addresses = list(addresses)
        """The servers, in the order in which they are tried."""
        self._token = token
        self._ssl_context = ssl_context
        self._sequences = count(1)
        self._is_closed = False
        self._mutex = threading.Lock()
        self._idle: list[tuple[_Stream, float]] = []
        self._pid = os.getpid()

    async def call(self, name: str, timeout_ms: float, /, **arguments: object) -> Any:
        """Calls a method of the server once, without retries. The timeout includes the time to connect."""
        deadline = time.monotonic() + timeout_ms / 1_000
        # While a lock is held, the last idle connection is reserved for its renewal.
        stream = self._take(may_take_last=name in ("renewLock", "releaseLock") or not self.held_locks)
        stream = stream or await self._connect(name, deadline)
        try:
            value = _unwrap(await self._exchange(stream, name, arguments, deadline))
        except BaseException as error:
            # Never reuse the connection: a late reply may still arrive, or the server may have disconnected.
            stream.close()
            if isinstance(error, (*_TRANSPORT_ERRORS, UnavailableError)):
                self._avoid(stream.address)
            if not isinstance(error, _TRANSPORT_ERRORS):
                raise
            raise _no_reply(name, {stream.address: error}, "unknown") from error
        self._return(stream)
        return value

    async def _connect(self, name: str, deadline: float) -> _Stream:
        """Tries each server until one responds. That is safe, because the call has not been sent yet."""
        addresses = self._addresses
        errors: dict[Address, BaseException] = {}
        for index, address in enumerate(addresses):
            now, left = time.monotonic(), len(addresses) - index
            limit = deadline if left == 1 else now + min(_CONNECT_SECONDS, (deadline - now) / left)
            stream = _AsyncStream() if self.is_async else _BlockingStream()
            stream.address = address
            try:
                await stream.connect(*address, self._ssl_context, limit)
                # The kernel accepts connections even if the server is frozen, so require a reply before
                # choosing it.
                if self._token is not None or left > 1:
                    _unwrap(await self._exchange(stream, "authenticate", {"token": self._token}, limit))
                return stream
            except BaseException as error:
                stream.close()
                if not isinstance(error, _TRANSPORT_ERRORS):
                    raise
                self._avoid(address)
                errors[address] = error
        raise _no_reply(name, errors, "not-applied") from errors[addresses[-1]]

    def _avoid(self, address: Address) -> None:
        """Moves a server that has failed to the end of the list."""
        with self._mutex:
            self._addresses = sorted(self._addresses, key=lambda other: other == address)

    def close(self) -> None:
        self._reset_after_fork()
        with self._mutex:
            self._is_closed = True
            while self._idle:
                self._idle.pop()[0].close()

    async def _exchange(
        self, stream: _Stream, name: str, arguments: dict[str, object], deadline: float
    ) -> Any:
        sequence = next(self._sequences) % 2**31
        request = Memory()
        protocol = protocol_of(request)
        protocol.write_message_begin(name, THRIFT.TMessageType.CALL, sequence)
        protocol.write_struct(getattr(IDL.Holdfast, f"{name}_args")(**arguments))
        await stream.send(len(request.written).to_bytes(4, "big") + request.written, deadline)

        size = int.from_bytes(await stream.receive(4, deadline), "big")
        if size > LIMIT_BYTES:
            raise ValueError(f"the reply has more than {LIMIT_BYTES} bytes, or is not a Thrift frame")
        reply = Memory(await stream.receive(size, deadline))
        protocol = protocol_of(reply)
        header = protocol.read_message_begin()
        is_exception = header[1] == THRIFT.TMessageType.EXCEPTION
        if not is_exception and header != (name, THRIFT.TMessageType.REPLY, sequence):
            raise ValueError("the reply belongs to another call")
        result = THRIFT.TApplicationException() if is_exception else getattr(IDL.Holdfast, f"{name}_result")()
        check_struct(reply, result)
        protocol.read_struct(result)
        if not is_exception:
            return result
        if result.type in (result.PROTOCOL_ERROR, result.UNKNOWN_METHOD):
            raise error_of("THRIFT_MALFORMED", str(result))
        raise result

    def _take(self, may_take_last: bool) -> _Stream | None:
        self._reset_after_fork()
        with self._mutex:
            if self._is_closed:
                raise InvalidArgumentError("the client is closed")
            while len(self._idle) > (0 if may_take_last else 1):
                # The newest connection is the least likely to have expired, so a renewal gets that one.
                stream, since = self._idle.pop(-1 if may_take_last else -2)
                is_first_choice = stream.address == self._addresses[0]
                if is_first_choice and time.monotonic() - since < _IDLE_SECONDS and stream.is_reusable():
                    return stream
                stream.close()
        return None

    def _return(self, stream: _Stream) -> None:
        with self._mutex:
            if self._is_closed or len(self._idle) >= _IDLE_MAX:
                stream.close()
            else:
                self._idle.append((stream, time.monotonic()))

    def _reset_after_fork(self) -> None:
        """Drops inherited sockets after a fork, so parent and child do not read each other's replies."""
        if self._pid != os.getpid():
            self._mutex, self._idle, self._pid = threading.Lock(), [], os.getpid()
            self.held_locks = set()


class _BlockingStream:
    address: Address
    _socket: socket.socket

    async def connect(self, host: str, port: int, context: ssl.SSLContext | None, deadline: float) -> None:
        self._socket = socket.create_connection((host, port), _seconds_until(deadline))
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if context is not None:
            self._socket.settimeout(_seconds_until(deadline))
            self._socket = context.wrap_socket(self._socket, server_hostname=host)

    async def send(self, data: bytes, deadline: float) -> None:
        self._socket.settimeout(_seconds_until(deadline))
        self._socket.sendall(data)

    async def receive(self, size: int, deadline: float) -> bytes:
        received = bytearray()
        while len(received) < size:
            self._socket.settimeout(_seconds_until(deadline))
            chunk = self._socket.recv(min(size - len(received), 65_536))
            if not chunk:
                raise ConnectionError("the connection was closed")
            received += chunk
        return bytes(received)

    def is_reusable(self) -> bool:
        """Returns False if the server has closed this idle connection or has sent unexpected data on it."""
        try:
            self._socket.setblocking(False)
            self._socket.recv(1)
        except OSError as error:
            return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
        return False

    def close(self) -> None:
        if hasattr(self, "_socket"):
            self._socket.close()


class _AsyncStream:
    address: Address
    _reader: asyncio.StreamReader
    _writer: asyncio.StreamWriter
    _loop: asyncio.AbstractEventLoop

    async def connect(self, host: str, port: int, context: ssl.SSLContext | None, deadline: float) -> None:
        self._loop = asyncio.get_running_loop()
        self._reader, self._writer = await _before(deadline, asyncio.open_connection(host, port, ssl=context))

    async def send(self, data: bytes, deadline: float) -> None:
        self._writer.write(data)  # `receive` enforces the timeout

    async def receive(self, size: int, deadline: float) -> bytes:
        return await _before(deadline, self._reader.readexactly(size))

    def is_reusable(self) -> bool:
        is_open = not self._reader.at_eof() and not self._writer.is_closing()
        return is_open and self._loop is asyncio.get_running_loop()

    def close(self) -> None:
        if hasattr(self, "_writer"):
            with suppress(RuntimeError):  # the connection's event loop has ended
                self._writer.transport.abort()


type _Stream = _BlockingStream | _AsyncStream


def _no_reply(name: str, errors: dict[Address, BaseException], outcome: Outcome) -> UnavailableError:
    reasons = ", or from ".join(f"{host}:{port}: {error}" for (host, port), error in errors.items())
    message = f'{name}: no reply from {reasons}; does "holdfast serve" run there?'
    return UnavailableError(message, outcome=outcome)


async def _before[T](deadline: float, work: Awaitable[T]) -> T:
    try:
        return await asyncio.wait_for(work, deadline - time.monotonic())
    except TimeoutError:  # asyncio's has no message
        raise TimeoutError("timed out") from None


def _seconds_until(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError("timed out")
    return left


def _unwrap(result: Any) -> Any:
    for field, error in vars(result).items():
        if field == "success" or error is None:
            continue
        if field == "unavailable":
            outcome: Outcome = "not-applied" if error.outcome == "not-applied" else "unknown"
            raise UnavailableError(error.message, code=error.code, outcome=outcome)
        raise error_of(error.code, error.message, "unknown" if field == "failed" else "not-applied")
    if getattr(result, "success", True) is None:
        raise error_of("SERVER_FAILED", "the reply does not have a result", "unknown")
    return getattr(result, "success", None)

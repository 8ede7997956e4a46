"""The connection pool of a `Client`. Each call uses one connection exclusively until its reply arrives."""

from __future__ import annotations

import os
import socket
import ssl
import threading
import time
from itertools import count
from typing import Any

from ._wire import (
    IDL,
    LIMIT_BYTES,
    THRIFT,
    Memory,
    check_struct,
    protocol_of,
    receive_frame,
    seconds_until,
    send_frame,
)
from .errors import HoldfastError, Outcome

_IDLE_MAX = 16
_IDLE_SECONDS = 30  # half of the server's default idle timeout


class Connections:
    def __init__(self, host: str, port: int, token: str | None, ssl_context: ssl.SSLContext | None) -> None:
        self._host = host
        self._port = port
        self._token = token
        self._ssl_context = ssl_context
        self._sequences = count(1)
        self._is_closed = False
        self._mutex = threading.Lock()
        self._idle: list[tuple[socket.socket, float]] = []
        self._pid = os.getpid()

    def call(self, name: str, timeout_ms: float, /, **arguments: object) -> Any:
        """Calls a method of the server once, without retries. The timeout includes the time to connect."""
        deadline = time.monotonic() + timeout_ms / 1_000
        outcome: Outcome = "not-applied"
        sock = self._take()
        try:
            if sock is None:
                sock = socket.create_connection((self._host, self._port), seconds_until(deadline))
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if self._ssl_context is not None:
                    sock.settimeout(seconds_until(deadline))
                    sock = self._ssl_context.wrap_socket(sock, server_hostname=self._host)
                if self._token is not None:
                    _unwrap(self._exchange(sock, "authenticate", {"token": self._token}, deadline))
            outcome = "unknown"
            result = self._exchange(sock, name, arguments, deadline)
        except BaseException as error:  # close after KeyboardInterrupt too, because the reply may still come
            if sock is not None:
                sock.close()
            if not isinstance(error, (OSError, ValueError, THRIFT.TException)):
                raise
            message = f"{name}: no reply from {self._host}:{self._port}: {error}"
            raise HoldfastError("SERVER_UNAVAILABLE", message, outcome=outcome) from error
        if getattr(result, "unauthorized", None) is None:
            self._return(sock)
        else:
            sock.close()
        return _unwrap(result)

    def close(self) -> None:
        self._reset_after_fork()
        with self._mutex:
            self._is_closed = True
            while self._idle:
                self._idle.pop()[0].close()

    def _exchange(self, sock: socket.socket, name: str, arguments: dict[str, object], deadline: float) -> Any:
        sequence = next(self._sequences) % 2**31
        request = Memory()
        protocol = protocol_of(request)
        protocol.write_message_begin(name, THRIFT.TMessageType.CALL, sequence)
        protocol.write_struct(getattr(IDL.Holdfast, f"{name}_args")(**arguments))
        send_frame(sock, bytes(request.written), deadline)

        reply = Memory(receive_frame(sock, LIMIT_BYTES, deadline))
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
            raise HoldfastError("THRIFT_MALFORMED", str(result))
        raise result

    def _take(self) -> socket.socket | None:
        self._reset_after_fork()
        with self._mutex:
            if self._is_closed:
                raise HoldfastError("CONFIG_INVALID", "the client is closed")
            while self._idle:
                sock, since = self._idle.pop()
                if time.monotonic() - since < _IDLE_SECONDS and _is_reusable(sock):
                    return sock
                sock.close()
        return None

    def _return(self, sock: socket.socket) -> None:
        with self._mutex:
            if self._is_closed or len(self._idle) >= _IDLE_MAX:
                sock.close()
            else:
                self._idle.append((sock, time.monotonic()))

    def _reset_after_fork(self) -> None:
        """Drops inherited sockets after a fork, so parent and child do not read each other's replies."""
        if self._pid != os.getpid():
            self._mutex, self._idle, self._pid = threading.Lock(), [], os.getpid()


def _is_reusable(sock: socket.socket) -> bool:
    """Returns False if the server has closed this idle connection or has sent unexpected data on it."""
    try:
        sock.setblocking(False)
        sock.recv(1)
    except OSError as error:
        return isinstance(error, (BlockingIOError, ssl.SSLWantReadError))
    return False


def _unwrap(result: Any) -> Any:
    for field, error in vars(result).items():
        if field != "success" and error is not None:
            is_unknown = field == "failed" or (field == "unavailable" and error.outcome != "not-applied")
            raise HoldfastError(error.code, error.message, outcome="unknown" if is_unknown else "not-applied")
    if getattr(result, "success", True) is None:
        raise HoldfastError("SERVER_FAILED", "the reply does not have a result", outcome="unknown")
    return getattr(result, "success", None)

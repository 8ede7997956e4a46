"""A server for thriftpy2 services, with a thread for each connection, limits and a graceful stop."""

from __future__ import annotations

import logging
import math
import socket
import ssl
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from ._wire import THRIFT, Memory, check_struct, protocol_of, receive_frame, send_frame

_log = logging.getLogger("holdfast")
_POLL_SECONDS = 0.1
# Limits the read operations for decoding one step request, because the request is decoded before its
# authentication token is checked. A valid request needs fewer than 100 reads, but a malicious request could
# cause millions.
_STEP_READS_MAX = 1_000


class Server:
    """The result of `make_server`. `port` is the port on which it listens."""

    def __init__(
        self,
        address: tuple[str, int],
        services: Sequence[tuple[Any, object]],
        ssl_context: ssl.SSLContext | None,
        limit_bytes: int,
        connections_max: int,
        idle_ms: int,
    ) -> None:
        family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        self._listener = socket.create_server(address, family=family, backlog=512)
        self._listener.settimeout(_POLL_SECONDS)
        self.port: int = self._listener.getsockname()[1]
        self._services = services
        self._ssl_context = ssl_context
        self._limit_bytes = limit_bytes
        self._connections_max = connections_max
        self._idle_seconds = idle_ms / 1_000
        self._is_stopping = False
        self._changed = threading.Condition()
        # The state of each connection ("reading", "working" or "writing"), least recently active first.
        self._connections: dict[socket.socket, str] = {}

    def serve(self, *, drain_ms: int = 10_000) -> None:
        """Serves until `stop`, then waits at most `drain_ms` for the calls in flight."""
        try:
            while not self._is_stopping:
                self._accept()
        finally:
            self._is_stopping = True
            self._listener.close()
            with self._changed:
                while self._evict("reading"):
                    pass
                self._changed.wait_for(lambda: not self._connections, drain_ms / 1_000)

    def stop(self) -> None:
        """Makes `serve` return. Call it from any thread or from a signal handler."""
        self._is_stopping = True

    def _accept(self) -> None:
        try:
            sock, _ = self._listener.accept()
            sock.settimeout(self._idle_seconds)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._ssl_context is not None:
                sock = self._ssl_context.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)
        except (socket.timeout, ConnectionError, ssl.SSLError):
            return
        except OSError:
            _log.warning("could not accept a Thrift connection", exc_info=True)
            time.sleep(_POLL_SECONDS)
            return
        with self._changed:
            if len(self._connections) >= self._connections_max and not self._evict("reading", "writing"):
                sock.close()
                return
            self._connections[sock] = "reading"
        try:
            threading.Thread(target=self._serve_connection, args=(sock,), daemon=True).start()
        except RuntimeError:
            _log.warning("could not start a thread; lower connections_max", exc_info=True)
            self._close(sock)
            time.sleep(_POLL_SECONDS)

    def _evict(self, *states: str) -> bool:
        """Ends the connection that has waited longest for its client. The caller holds the mutex."""
        sock = next((sock for sock, state in self._connections.items() if state in states), None)
        if sock is None:
            return False
        del self._connections[sock]
        with suppress(OSError):
            socket.socket.shutdown(sock, socket.SHUT_RDWR)  # SSLSocket.shutdown would turn TLS off first
        return True

    def _mark(self, sock: socket.socket, state: str) -> bool:
        """Records the connection's new state. Returns False if the connection must close."""
        with self._changed:
            if self._connections.pop(sock, None) is None or (self._is_stopping and state != "writing"):
                return False
            self._connections[sock] = state
            return True

    def _serve_connection(self, sock: socket.socket) -> None:
        try:
            while self._mark(sock, "reading"):
                frame = receive_frame(sock, self._limit_bytes, time.monotonic() + self._idle_seconds)
                if not self._mark(sock, "working"):
                    return
                reply = self._answer(frame)
                if reply and self._mark(sock, "writing"):  # a oneway method does not reply
                    send_frame(sock, reply, time.monotonic() + self._idle_seconds)
        except Exception:
            # Use the debug level, because unauthenticated clients could otherwise flood the log.
            _log.debug("closed a Thrift connection", exc_info=True)
        finally:
            self._close(sock)

    def _close(self, sock: socket.socket) -> None:
        with self._changed:
            self._connections.pop(sock, None)
            self._changed.notify_all()
        sock.close()

    def _answer(self, frame: bytes) -> bytes:
        memory = Memory(frame)
        protocol = protocol_of(memory)
        name, _, _ = protocol.read_message_begin()
        service, handler = next(
            (s for s in self._services if name in s[0].thrift_services), self._services[0]
        )
        if service is self._services[0][0]:
            memory.reads_left = _STEP_READS_MAX
        check_struct(memory, getattr(service, f"{name}_args", None))
        memory.offset, memory.reads_left = 0, math.inf
        try:
            THRIFT.TProcessor(service, handler).process(protocol, protocol)
        except Exception:
            _log.exception("a Thrift method raised an undeclared exception")
            raise
        return bytes(memory.written)

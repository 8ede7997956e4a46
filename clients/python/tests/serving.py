import json
import os
import signal
import subprocess
from contextlib import contextmanager

from support import CLI, TOKEN, free_port, is_listening, until

from holdfast_client.client import Client


class Served:
    """A process of `holdfast serve`, with its store in `folder`."""

    def __init__(self, folder, listen=None, **config):
        self.port = free_port()
        self.store = folder / "store.db"
        self.log = folder / f"{self.port}.log"
        self._file = folder / f"{self.port}.json"
        listen = {"port": self.port, "token": "${TOKEN}", **(listen or {})}
        self._file.write_text(json.dumps({"store": f"sqlite:{self.store}", "listen": listen, **config}))
        self.start()

    def start(self):
        with self.log.open("a") as log:
            command = [*CLI, "serve", self._file, "--migrate"]
            self.process = subprocess.Popen(
                command, env={**os.environ, "TOKEN": TOKEN}, stderr=log, stdout=log
            )
        until(lambda: self.process.poll() is not None or is_listening(self.port))
        assert self.process.poll() is None, self.log.read_text()

    def client(self, kind=Client, host="127.0.0.1", **options):
        return kind(host, self.port, **{"token": TOKEN, "timeout_ms": 60_000, "fence": False, **options})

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
        self.process.wait()
        self.process = None

    def close(self):
        if self.process is None:
            return
        self.process.terminate()
        assert self.process.wait() == 0, self.log.read_text()
        assert TOKEN not in self.log.read_text()

"""TCP proxies that count the bytes between cluster members, and can slow large transfers."""

import socket
import threading
import time
from contextlib import suppress

CHUNK_BYTES = 32 << 10
SLOW_BYTES_PER_SECOND = 128 << 10


class Network:
    """Forwards at full speed until `transferred` reaches `slow_from`, and then at a trickle.

    The trickle lets heartbeats through, but keeps a copy from outrunning the work that is meant
    to run during it, however fast the machine is.
    """

    def __init__(self) -> None:
        self.transferred = 0
        self.slow_from = float("inf")
        self._lock = threading.Lock()

    def proxy(self, port: int) -> int:
        """Returns a port that forwards to `port` until the process exits."""
        listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=self._accept, args=(listener, port), daemon=True).start()
        return int(listener.getsockname()[1])

    def _accept(self, listener: socket.socket, port: int) -> None:
        while True:
            near = listener.accept()[0]
            threading.Thread(target=self._serve, args=(near, port), daemon=True).start()

    def _serve(self, near: socket.socket, port: int) -> None:
        with near, suppress(OSError), socket.create_connection(("127.0.0.1", port)) as far:
            back = threading.Thread(target=self._forward, args=(far, near), daemon=True)
            back.start()
            self._forward(near, far)
            back.join()

    def _forward(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(CHUNK_BYTES):
                with self._lock:
                    self.transferred += len(chunk)
                if self.transferred >= self.slow_from:
                    time.sleep(len(chunk) / SLOW_BYTES_PER_SECOND)
                target.sendall(chunk)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

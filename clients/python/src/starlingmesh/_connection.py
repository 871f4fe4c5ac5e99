"""The socket of a session. It never blocks."""

import os
import socket
from contextlib import suppress

from ._session import Session
from ._types import Error


class Connection:
    """One connection to the sidecar. The owner holds a lock while it calls flush(), shut_down() or close()."""

    def __init__(self, connected: socket.socket) -> None:
        self.session = Session()
        self.fd = connected.fileno()
        self._socket = connected
        self._open = True

    def flush(self) -> bool:
        """Write as many frames as the socket accepts. Return whether some are left.

        A signal handler can raise an exception between any two statements. The next flush() continues correctly.
        """
        session = self.session
        if session.writing:  # a signal handler or a finalizer has interrupted flush()
            return True
        try:
            session.writing = True
            while session.outbox and self._open:
                frame = session.outbox[0]
                sent = sum(frame.sent)
                if sent < len(frame.data):
                    # This writes and stores the count without running Python code in between.
                    frame.sent.extend(map(os.write, (self.fd,), (memoryview(frame.data)[sent:],)))
                else:
                    session.outbox.popleft()
        except BlockingIOError:
            return True
        except OSError:  # read() reports the end, after the reason that the sidecar may have sent
            self._open = False
            with suppress(OSError):
                self._socket.shutdown(socket.SHUT_WR)
        finally:
            session.writing = False
        return False

    def read(self) -> bytes:
        """Return the bytes that have arrived, which can be none. Raise an Error at the end of the connection."""
        try:
            data = os.read(self.fd, 1 << 16)
        except BlockingIOError:
            return b""
        except OSError as error:
            raise Error("NO_SIDECAR", f"the connection broke: {error}") from None
        if not data:
            raise Error("NO_SIDECAR", "the sidecar closed the connection")
        return data

    def shut_down(self) -> None:
        """End the connection, also for other processes that have inherited the socket."""
        self._open = False
        with suppress(OSError):  # it has already ended
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Release the socket of this process."""
        self._open = False
        self._socket.close()

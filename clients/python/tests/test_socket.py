"""The error for a socket that cannot be opened."""

import errno
import socket
from unittest import mock

import pytest

from starlingmesh import Error
from starlingmesh._socket import connect


@pytest.mark.parametrize(("code", "remedy"), [(errno.EACCES, "usermod -aG"), (errno.ENOENT, "`starling agent`")])
def test_the_error_names_the_remedy_for_its_cause(code: int, remedy: str) -> None:
    refusal = OSError(code, "refused")  # no file can refuse root
    with mock.patch.object(socket.socket, "connect", side_effect=refusal), pytest.raises(Error, match=remedy):
        connect("api.sock")

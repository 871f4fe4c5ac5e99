"""Without strict, each value arrives as from the json module and from a lenient decoder."""

from starlingmesh import Payload, configure_values

assert Payload(b"caf\xe9", "text/plain").value == "caf\ufffd"
configure_values(strict=False)
assert Payload.of({1: "first", "1": "last"}).value == {"1": "last"}

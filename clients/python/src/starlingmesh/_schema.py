"""The messages of a session between an application and its sidecar.

schema.binpb has their definitions. They are loaded into a pool of their own. So the package does not depend on
the exact version of protobuf, and it does not conflict with code that an application generated from the same
.proto files.
"""

from functools import cache
from importlib import resources
from typing import Any

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

_pool = DescriptorPool()
for _file in FileDescriptorSet.FromString(resources.files(__package__).joinpath("schema.binpb").read_bytes()).file:
    _pool.AddSerializedFile(_file.SerializeToString())


@cache
def message(name: str) -> Any:
    """Return the class of a message, for example "SessionRequest"."""
    return GetMessageClass(_pool.FindMessageTypeByName(f"starling.v1.{name}"))


SessionRequest = message("SessionRequest")
SessionResponse = message("SessionResponse")

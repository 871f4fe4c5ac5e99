"""A channel layer for Django Channels. It needs the extra `starlingmesh[channels]`.

    CHANNEL_LAYERS = {"default": {"BACKEND": "starlingmesh.channels.StarlingChannelLayer"}}

Messages wait in the memory of the process that receives them. A group is a topic, and so is each process.
"""

import json
import os
import re
import uuid
import weakref
from collections.abc import Mapping
from typing import Any

try:
    import msgpack
    from channels.exceptions import ChannelFull, MessageTooLarge
    from channels.layers import BaseChannelLayer
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(f"{error}; install starlingmesh[channels]", name=error.name) from None

from . import _sigterm
from ._link import Settings, owner
from ._process import Process

__all__ = ["StarlingChannelLayer"]

ENVELOPE = 1024
"""How many bytes of a payload are reserved for the fields around a message."""


class StarlingChannelLayer(BaseChannelLayer):  # type: ignore[misc]
    """All threads and event loops of a process can share a layer. It connects at its first use, also after a fork.

    If the sidecar is away for longer than `timeout`, or refuses a request, the methods raise a starlingmesh.Error.
    """

    ChannelFull = ChannelFull
    MessageTooLarge = MessageTooLarge

    def __init__(
        self,
        *,
        prefix: str = "asgi",
        expiry: float = 60,
        group_expiry: float = 86400,
        capacity: int = 100,
        channel_capacity: Mapping[str | re.Pattern[str], int] | None = None,
        gap_type: str = "",
        socket: str = "",
        timeout: float = 10,
        hosts: object = None,
        serializer_format: str = "msgpack",
        random_prefix_length: int = 12,
        symmetric_encryption_keys: object = None,
        on_disconnect: object = None,
        on_reconnect: object = None,
    ) -> None:
        """The arguments are the keys of CONFIG. Times are in seconds.

        prefix            layers with different prefixes share nothing
        expiry            how long a message waits for receive()
        group_expiry      how long a channel stays in a group after group_add()
        capacity          how many messages wait in a channel
        channel_capacity  other capacities, by a glob or a regular expression for the name of the channel
        gap_type          a process-specific channel receives {"type": gap_type} where it may have missed messages
        socket            the path of the sidecar's socket; the default is STARLING_SOCKET, and then the usual places
        timeout           how long a method waits for the sidecar
        serializer_format "msgpack" or "json"

        The others are those of channels_redis. random_prefix_length is not needed, and the rest is refused.
        """
        if symmetric_encryption_keys:
            raise ValueError("remove symmetric_encryption_keys: sidecars connect with TLS, and store no messages")
        if on_disconnect or on_reconnect:
            raise ValueError("remove on_disconnect and on_reconnect: with gap_type, consumers learn of a reconnection")
        if serializer_format not in ("msgpack", "json"):
            remedy = 'use "msgpack" or "json", or override serialize and deserialize in a subclass'
            raise ValueError(f"serializer_format is {serializer_format!r}; {remedy}")
        if hosts:  # its value can contain a password
            raise ValueError(
                "remove hosts, and give each project its own prefix instead: all projects in this cluster with the "
                f"prefix {prefix!r} share their groups and channels"
            )
        if not isinstance(prefix, str) or not re.fullmatch(r"[!-?A-~]{0,64}", prefix):
            raise ValueError(f"prefix is {prefix!r}; use up to 64 ASCII characters without spaces and @")
        numbers = {"expiry": expiry, "group_expiry": group_expiry, "capacity": capacity, "timeout": timeout}
        numbers |= {f"channel_capacity[{key!r}]": value for key, value in (channel_capacity or {}).items()}
        for name, number in numbers.items():
            if not isinstance(number, int | float) or not 0 < number < 1e9:
                raise ValueError(f"{name} is {number!r}; use a number above 0 and below 1e9")
        super().__init__(expiry=expiry, capacity=capacity)
        self.channel_capacity = self.compile_capacities(channel_capacity or {})
        self.extensions = ["groups", "flush"]
        self.prefix, self.group_expiry, self.gap_type = prefix, group_expiry, gap_type
        self._settings = Settings(f"channels.{prefix}", os.fspath(socket), timeout, bool(gap_type))
        self._processes: dict[int, Process] = {}  # by process ID, because a forked process must not use its parent's
        self._is_json = serializer_format == "json"
        _sigterm.watch()  # async_to_sync runs the methods outside of the main thread

    @property
    def client_prefix(self) -> str:
        """The part of a channel's name that identifies this layer in this process."""
        return self._process().link.id

    async def new_channel(self, prefix: str = "specific") -> str:
        """Return the name of a new channel, from which only this process can receive."""
        process = self._process()
        channel = f"{prefix}.{process.link.id}!{uuid.uuid4().hex[:20]}"
        self.require_valid_channel_name(channel)
        await process.start(receiving=True)
        process.boxes.create(channel)
        return channel

    async def send(self, channel: str, message: Any) -> None:
        """Put a message into a channel, or raise ChannelFull. If the channel's process has exited, it is discarded.

        It waits for the receiving process, unless that has granted credit. Then it waits like group_send().
        """
        self.require_valid_channel_name(channel)
        # Programs that were written for RedisPubSubChannelLayer can send plain text to their own receive().
        process, body = await self._prepare(message, text=not owner(channel))
        if not await process.send(channel, body, self.expiry, self.get_capacity(channel)):
            raise ChannelFull(channel)

    async def receive(self, channel: str) -> Any:
        """Wait for the next message of a channel. If this is canceled, the message stays in the channel."""
        self.require_valid_channel_name(channel)
        process = self._process()
        if "!" in channel and owner(channel) != process.link.id:
            raise AssertionError(f"the channel {channel} is not from new_channel() of this layer in this process")
        body = await process.receive(channel)
        return {"type": self.gap_type} if body is None else self.deserialize(body)

    async def group_add(self, group: str, channel: str) -> None:
        """Add a channel of any process to a group, for group_expiry seconds from now."""
        self.require_valid_group_name(group)
        self.require_valid_channel_name(channel)
        await self._process().group_add(group, channel, self.group_expiry, self.get_capacity(channel))

    async def group_discard(self, group: str, channel: str) -> None:
        """Remove a channel from a group. If its sidecar is away, its process does that when it has reconnected."""
        self.require_valid_group_name(group)
        self.require_valid_channel_name(channel)
        await self._process().group_discard(group, channel, self.group_expiry)

    async def group_send(self, group: str, message: Any) -> None:
        """Send a message to all channels of a group, except those that are full.

        It returns when the sidecar has accepted the message. A task that calls it in a tight loop waits only for
        some of its messages, and gets the error of another one from a later call.
        """
        self.require_valid_group_name(group)
        process, body = await self._prepare(message)
        await process.group_send(group, body, self.expiry)
        for channel in process.normal_members.get(group):
            await process.send(channel, body, self.expiry, self.get_capacity(channel))

    async def flush(self) -> None:
        """Delete all messages and groups with this prefix, in all processes."""
        await self._process().flush()

    async def close_pools(self) -> None:
        """Wait until all messages have left this process. The name is that of channels_redis."""
        await self._process().outbox.drain()

    async def close(self) -> None:
        """Do now what happens at the exit: send what waits, and disconnect. The channels of this process end.

        The next use connects again.
        """
        if process := self._processes.pop(os.getpid(), None):
            await process.close()

    def serialize(self, message: Any) -> bytes:
        """Encode a message in the serializer_format. A subclass can replace this and deserialize()."""
        body: bytes = json.dumps(message).encode() if self._is_json else msgpack.packb(message)
        return body

    def deserialize(self, body: bytes) -> Any:
        """Decode a message."""
        return json.loads(body) if self._is_json else msgpack.unpackb(body, strict_map_key=False)

    async def _prepare(self, message: object, text: bool = False) -> tuple[Process, bytes]:
        if not isinstance(message, dict) and not (text and isinstance(message, str)):
            raise TypeError(f"a message must be a dict, not {type(message).__name__}")
        process, body = self._process(), self.serialize(message)
        await process.start()
        if len(body) > (most := process.message_max - ENVELOPE):
            raise MessageTooLarge(f"the message has {len(body)} bytes; the maximum is {most} (api.message_max)")
        return process, body

    def _process(self) -> Process:
        if not (process := self._processes.get(os.getpid())):
            process = self._processes.setdefault(os.getpid(), Process(self._settings))
            weakref.finalize(self, process.abandon).atexit = False
        return process

"""What the channel layer specification promises. Where nothing may arrive, a later message must be the next one."""

import asyncio
import itertools
import json
import re
from typing import Any

import pytest
from asgiref.sync import async_to_sync
from channels.exceptions import ChannelFull

from .backends import Backend, in_loop, numbered, take


async def probe(sender: Any, group: str, receiver: Any, channel: str, member: bool) -> None:
    """Check whether a channel is in a group."""
    await sender.group_send(group, numbered("group"))
    if member:
        assert await take(receiver, channel, 1) == ["group"]
    else:
        witness = await receiver.new_channel("witness")
        await receiver.group_add(group, witness)
        await sender.group_send(group, numbered("witness"))
        while await take(receiver, witness, 1) != ["witness"]:
            pass
        await sender.send(channel, numbered("end"))
        assert await take(receiver, channel, 1) == ["end"]


@in_loop
async def test_all_types_and_a_megabyte_arrive_unchanged(backend: Backend) -> None:
    a, b = backend.layer(1), backend.layer(2)
    channel = await b.new_channel()
    await b.group_add("room", channel)
    values = [b"\x00\xff", "é\x00😀", 2**63 - 1, -(2**63), 0.1, True, None, {"nested": [b"", ""]}]
    large = {"type": "test", "numbers": [0.1] * 210_000}
    assert len(json.dumps(large)) > 1 << 20
    for send, to, source in ((a.send, channel, channel), (a.group_send, "room", channel), (a.send, "jobs", "jobs")):
        await send(to, {"type": "test", "values": values, "tuple": (1, 2)})
        assert repr(await b.receive(source)) == repr({"type": "test", "values": values, "tuple": [1, 2]})
        await send(to, large)
        assert await b.receive(source) == large


@pytest.mark.parametrize("node", [2, 1, 0], ids=["other node", "other process", "same process"])
@in_loop
async def test_messages_wait_for_the_receiver_in_their_order(backend: Backend, node: int) -> None:
    receiver = backend.layer(1)
    sender = backend.layer(node) if node else receiver
    channel = await receiver.new_channel()
    message = numbered(0)
    for message["number"] in range(20):
        await sender.send(channel, message)
    assert await take(receiver, channel, 20) == list(range(20))


@in_loop
async def test_a_group_reaches_each_member_once_and_in_order(backend: Backend) -> None:
    layers = [backend.layer(node) for node in (1, 1, 2, 3)]
    members = [(layer, await layer.new_channel()) for layer in layers]
    for layer, channel in members * 2:
        await layer.group_add("room", channel)
    for number in range(50):
        await layers[0].group_send("room", numbered(number))
    for layer, channel in members:
        assert await take(layer, channel, 50) == list(range(50))


@in_loop
async def test_any_process_can_change_the_groups_of_a_channel(backend: Backend) -> None:
    owner, other, sender = backend.layer(1), backend.layer(2), backend.layer(3)
    channel = await owner.new_channel()
    await other.group_discard("room", channel)
    for adds, discards in itertools.product((owner, other), repeat=2):
        await adds.group_add("room", channel)
        await probe(sender, "room", owner, channel, member=True)
        await discards.group_discard("room", channel)
        await probe(sender, "room", owner, channel, member=False)


@in_loop
async def test_send_and_group_discard_do_not_overtake_the_messages_of_a_group(backend: Backend) -> None:
    sender, receiver = backend.layer(1), backend.layer(2)
    channel = await receiver.new_channel()
    await receiver.group_add("room", channel)
    numbers = [bytes(200_000), "direct", bytes(200_000)]  # large messages take another way between the nodes
    await sender.group_send("room", numbered(numbers[0]))
    await sender.send(channel, numbered(numbers[1]))
    await sender.group_send("room", numbered(numbers[2]))
    await sender.group_discard("room", channel)
    assert await take(receiver, channel, 3) == numbers


@in_loop
async def test_a_normal_channel_can_be_in_a_group(backend: Backend) -> None:
    sender, worker = backend.layer(1), backend.layer(2)
    await sender.group_add("room", "jobs")
    await sender.group_send("room", numbered(1))
    assert await take(worker, "jobs", 1) == [1]
    await sender.group_discard("room", "jobs")
    await sender.group_send("room", numbered(2))
    await sender.send("jobs", numbered(3))
    assert await take(worker, "jobs", 1) == [3]


@in_loop
async def test_each_message_of_a_normal_channel_reaches_one_reader(backend: Backend) -> None:
    sender, received = backend.layer(1, capacity=1000), asyncio.Queue[tuple[int, int]]()

    async def work(node: int) -> None:
        layer = backend.layer(node, capacity=1000)
        while True:
            received.put_nowait((node, (await layer.receive("jobs"))["number"]))

    for number in range(10):  # before there is a reader
        await sender.send("jobs", numbered(number))
    workers = [asyncio.create_task(work(node)) for node in backend.worker_nodes]
    results = [await received.get() for _ in range(10)]
    while len(results) < 60 or len({node for node, _ in results}) < len(workers):
        await sender.send("jobs", numbered(len(results)))
        results.append(await received.get())
    assert sorted(number for _, number in results) == list(range(len(results)))
    for worker in workers:
        worker.cancel()


@in_loop
async def test_a_full_channel_refuses_messages_until_it_is_read(backend: Backend) -> None:
    config = {"capacity": 3, "channel_capacity": {"one.*": 1, re.compile("two"): 2}}
    receiver, sender = backend.layer(1, **config), backend.layer(2, **config)
    for channel, capacity in ((await receiver.new_channel(), 3), (await receiver.new_channel("one"), 1)):
        for number in range(capacity):
            await sender.send(channel, numbered(number))
        with pytest.raises(ChannelFull):
            await sender.send(channel, numbered("refused"))
        assert await take(receiver, channel, capacity) == list(range(capacity))
        await sender.send(channel, numbered("accepted"))
        assert await take(receiver, channel, 1) == ["accepted"]
    for number in range(2):
        await receiver.send("two", numbered(number))
    with pytest.raises(ChannelFull):
        await receiver.send("two", numbered("refused"))


@in_loop
async def test_a_group_skips_a_full_channel(backend: Backend) -> None:
    config = {"channel_capacity": {"small.*": 2}}
    receiver, sender = backend.layer(1, **config), backend.layer(2, **config)
    small, large = await receiver.new_channel("small"), await receiver.new_channel()
    for channel in (small, large):
        await receiver.group_add("room", channel)
    for number in range(5):
        await sender.group_send("room", numbered(number))
    assert await take(receiver, large, 5) == list(range(5))
    assert await take(receiver, small, 2) == [0, 1]
    await sender.send(small, numbered("end"))
    assert await take(receiver, small, 1) == ["end"]


@in_loop
async def test_messages_and_members_expire(backend: Backend) -> None:
    short, long = backend.layer(1, expiry=1, group_expiry=1), backend.layer(2)
    channel = await long.new_channel()
    await short.group_add("room", channel)
    for name in (channel, "jobs"):
        await short.send(name, numbered("expired"))
    await asyncio.sleep(1.1)
    await probe(long, "room", long, channel, member=False)
    await long.send("jobs", numbered("new"))
    assert await take(long, "jobs", 1) == ["new"]


@in_loop
async def test_flush_clears_all_processes_with_its_prefix(backend: Backend) -> None:
    a, b, foreign = backend.layer(1), backend.layer(2), backend.layer(2, prefix="other" + backend.prefix)
    channel = await b.new_channel()
    await b.group_add("room", channel)
    await a.group_add("room", "jobs")
    for layer, name in ((a, channel), (b, "jobs"), (foreign, "jobs")):
        await layer.send(name, numbered("old"))
    await a.flush()
    await probe(a, "room", b, channel, member=False)
    await a.send("jobs", numbered("new"))
    assert await take(b, "jobs", 1) == ["new"]
    assert await take(foreign, "jobs", 1) == ["old"]


@in_loop
async def test_invalid_names_are_refused(backend: Backend) -> None:
    layer = backend.layer(1)
    assert {"groups", "flush"} <= set(layer.extensions)
    assert layer.group_expiry == 86400
    for name in ("", "a b", "é", "a!b!c", "x" * 101, None):
        calls = [layer.send(name, {}), layer.receive(name), layer.group_send(name, {})]
        for call in [*calls, layer.group_add(name, "a"), layer.group_add("a", name), layer.group_discard("a", name)]:
            with pytest.raises(TypeError):
                await call
    with pytest.raises(AssertionError):
        await layer.receive(await backend.layer(1).new_channel())
    await layer.group_add("g" * 99, "c" * 99)
    await layer.group_send("g" * 99, numbered(1))
    assert await take(layer, "c" * 99, 1) == [1]


def test_each_call_can_have_a_loop_of_its_own(backend: Backend) -> None:
    a, b = backend.layer(1), backend.layer(2)
    channel = async_to_sync(b.new_channel)()
    async_to_sync(b.group_add)("room", channel)
    for number in range(3):
        async_to_sync(a.group_send)("room", numbered(number))
    assert async_to_sync(take)(b, channel, 3) == [0, 1, 2]

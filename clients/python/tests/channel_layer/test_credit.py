"""A send with credit does not wait for the receiver, and keeps the promises of one that does."""

import asyncio
import threading
from pathlib import Path
from typing import Any

import pytest
from channels.exceptions import ChannelFull
from support import Proxy

from starlingmesh.channels import _credit, _mailboxes
from starlingmesh.channels._credit import BYTES_MAX, Credit
from starlingmesh.channels._mailboxes import Mailboxes

from .backends import Starling, in_loop, numbered, take


@pytest.fixture(autouse=True)
def _without_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_credit, "LIFETIME", 3600)
    monkeypatch.setattr(_mailboxes, "READING", 3600)


async def get_credit(sender: Any, receiver: Any, channel: str) -> None:
    """Leave the channel empty, and the sender with credit for more than 40 messages."""
    accounts = sender._process()._credit
    while not (account := accounts._accounts.get(channel)) or account.limit <= account.last + 40:
        await sender.send(channel, numbered("first"))
        while await take(receiver, channel, 1) != ["first"]:
            pass


async def fill(sender: Any, channel: str) -> int:
    for number in range(1000):
        try:
            await sender.send(channel, numbered(number))
        except ChannelFull:
            return number
    pytest.fail("the channel has no limit")


@in_loop
async def test_a_sender_with_credit_does_not_wait_for_the_receiver(starling: Starling) -> None:
    sender, receiver, resume = starling.layer(1), starling.layer(2), threading.Event()
    channel = await receiver.new_channel()
    await get_credit(sender, receiver, channel)
    receiver._process().link.loop.call_soon_threadsafe(resume.wait)
    try:
        for number in range(40):
            await sender.send(channel, numbered(number))
    finally:
        resume.set()
    assert await take(receiver, channel, 40) == list(range(40))


@in_loop
async def test_the_capacity_is_exact_for_one_sender(starling: Starling) -> None:
    sender, receiver = starling.layer(1), starling.layer(2)
    channel = await receiver.new_channel()
    await get_credit(sender, receiver, channel)
    assert await fill(sender, channel) == 100
    assert await take(receiver, channel, 100) == list(range(100))


@in_loop
async def test_credit_holds_when_another_sender_has_filled_the_channel(starling: Starling) -> None:
    sender, receiver, other = (starling.layer(node) for node in (1, 2, 3))
    channel = await receiver.new_channel()
    await get_credit(sender, receiver, channel)
    assert await fill(other, channel) == 100
    assert 40 < (count := await fill(sender, channel)) <= 50
    assert await take(receiver, channel, 100 + count) == [*range(100), *range(count)]


@in_loop
async def test_send_group_send_and_flush_keep_their_order(starling: Starling) -> None:
    sender, receiver = starling.layer(1), starling.layer(2)
    channel = await receiver.new_channel()
    await receiver.group_add("room", channel)
    large = bytes(200_000)  # it takes another way between the nodes, on which small ones overtake it
    for numbers in ([*range(30), large, "group", 0], [0, large, 1]):
        await get_credit(sender, receiver, channel)
        for number in numbers[:-2]:
            await sender.send(channel, numbered(number))
        await sender.group_send("room", numbered(numbers[-2]))
        await sender.send(channel, numbered(numbers[-1]))
        assert await take(receiver, channel, len(numbers)) == numbers
    await get_credit(sender, receiver, channel)
    await sender.send(channel, numbered(large))
    await sender.flush()
    await sender.send(channel, numbered("new"))
    assert await take(receiver, channel, 1) == ["new"]


@pytest.mark.parametrize("kind", ["group", "flush"])
@in_loop
async def test_group_send_and_flush_begin_after_earlier_messages_have_arrived(starling: Starling, kind: str) -> None:
    sender, receiver, resume = starling.layer(1), starling.layer(2), threading.Event()
    channel = await receiver.new_channel()
    await get_credit(sender, receiver, channel)
    link, arrived = sender._process().link, []
    publish = link.publish

    def watching(topic: str, *arguments: object, **options: object) -> Any:
        if f".{kind}/" in topic:
            arrived.append(receiver._process().boxes.count(channel))
        resume.set()
        return publish(topic, *arguments, **options)

    receiver._process().link.loop.call_soon_threadsafe(resume.wait)
    try:
        await sender.send(channel, numbered(1))
        await sender.close_pools()
        link.publish = watching
        await (sender.flush() if kind == "flush" else sender.group_send("room", numbered(2)))
    finally:
        resume.set()
    assert arrived == [1]


@pytest.mark.parametrize(
    "code",
    [
        "for n in range(300): async_to_sync(send)([n])\nos._exit(0)",
        "async_to_sync(send)(range(300))\nos._exit(0)",
        "asyncio.new_event_loop().run_until_complete(send(range(300)))",
    ],
    ids=["a loop for each message", "one loop", "loop that stays open"],
)
@in_loop
async def test_a_process_can_exit_right_after_it_has_used_credit(starling: Starling, code: str) -> None:
    program = """
from asgiref.sync import async_to_sync
from channels.layers import get_channel_layer
async def send(numbers):
    for number in numbers:
        await get_channel_layer().send(sys.argv[1], {"type": "test", "number": number})
"""
    receiver = starling.layer(1)
    channel = await receiver.new_channel()
    received = asyncio.create_task(take(receiver, channel, 300))
    sender = starling.code(2, program + code, channel, capacity=1000)
    assert await asyncio.to_thread(sender.wait) == 0, sender.output
    assert await received == list(range(300))


@in_loop
async def test_a_message_that_may_be_lost_leaves_a_gap(alone: Starling, directory: Path) -> None:
    proxy = Proxy(str(directory / "proxy"), alone.cluster.sockets["node-1"])
    sender, receiver = alone.layer(1, socket=proxy.path), alone.layer(1, gap_type="gap")
    channel = await receiver.new_channel()
    await get_credit(sender, receiver, channel)
    proxy.break_after = 5000
    await sender.send(channel, numbered("x" * 10_000))
    await sender.send(channel, numbered("after"))
    assert await take(receiver, channel, 2) == [None, "after"]
    await sender.close()
    proxy.close()


@in_loop
async def test_only_a_large_channel_that_is_read_grants_credit() -> None:
    boxes = Mailboxes(False, print, print)
    boxes.put_credited("a!", [b""] * 11, 3600)
    assert boxes.room("a!", 100) == 0
    await boxes.receive("a!")
    assert [boxes.room("a!", capacity) for capacity in (99, 100, 1000)] == [0, 40, 490]


def test_credit_has_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    credit = Credit()
    assert credit.ask("a!") == 0
    number = credit.ask("a!")
    credit.ask("a!")  # it is on its way, and needs room as well
    credit.grant("a!", number, 3)
    assert [credit.spend("a!", size) for size in (BYTES_MAX, 1, 0, 0)] == [True, False, True, False]

    number = credit.ask("a!")
    credit.clear()
    credit.ask("a!")
    credit.grant("a!", number, 3)
    assert not credit.spend("a!", 0)

    credit.grant("a!", credit.ask("a!"), 3)
    monkeypatch.setattr(_credit, "LIFETIME", -1)
    assert not credit.spend("a!", 0)
    credit.sweep()
    assert not credit._accounts

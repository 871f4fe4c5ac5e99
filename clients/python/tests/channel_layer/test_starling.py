"""What only this layer promises: the ends of processes, failures of sidecars, gaps, and limits."""

import asyncio
import gc
import inspect
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from channels.exceptions import MessageTooLarge
from channels_redis.core import RedisChannelLayer
from channels_redis.pubsub import RedisPubSubLoopLayer
from support import PATCHES, PATIENCE, Program, Proxy, until

from starlingmesh import App, Error
from starlingmesh.channels import StarlingChannelLayer, _mailboxes, _outbox
from starlingmesh.channels._discards import Discards
from starlingmesh.channels._mailboxes import Mailboxes

from .backends import Starling, in_loop, numbered, take

SENDER = """
from asgiref.sync import async_to_sync
from channels.layers import get_channel_layer
layer = get_channel_layer()
async def send(numbers):
    for number in numbers:
        await layer.group_send("room", {"type": "test", "number": number})
"""


async def members_around(starling: Starling, sender: int) -> list[tuple[Any, str]]:
    """Return a member of the room on each other node.

    So a burst is broadcast. If it went only to some nodes, one that stalls for a second would miss a part of it.
    """
    layers = [starling.layer(node, capacity=1000) for node in (1, 2, 3) if node != sender]
    members = [(layer, await layer.new_channel()) for layer in layers]
    for layer, channel in members:
        await layer.group_add("room", channel)
    return members


@pytest.mark.parametrize(
    "code",
    [
        "for n in range(0, 300, 5): async_to_sync(send)(range(n, n + 5))\nos._exit(0)",
        "asyncio.run(send(range(300)))\nos._exit(0)",
        "asyncio.new_event_loop().run_until_complete(send(range(300)))",
    ],
    ids=["async_to_sync", "asyncio.run", "loop that stays open"],
)
@in_loop
async def test_a_process_can_exit_right_after_it_has_sent(starling: Starling, code: str) -> None:
    members = await members_around(starling, 2)
    sender = starling.code(2, SENDER + code)
    assert sender.wait() == 0, sender.output
    for layer, channel in members:
        assert await take(layer, channel, 300) == list(range(300))


def test_a_forked_process_has_its_own_channels(starling: Starling) -> None:
    code = """
channel = async_to_sync(layer.new_channel)()
async_to_sync(layer.group_add)("room", channel)
if not (child := os.fork()):
    import signal
    assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL
    assert async_to_sync(layer.new_channel)().split("!")[0] != channel.split("!")[0]
    async_to_sync(send)(["child"])
    sys.exit()
assert os.waitpid(child, 0)[1] == 0
print("received", async_to_sync(layer.receive)(channel)["number"])
"""
    program = starling.code(1, SENDER + code)
    assert program.expect("received") == "received child"
    assert "forked after" not in program.output


def test_a_layer_leaves_no_thread_in_a_fork_and_then_continues(starling: Starling) -> None:
    code = """
import os, signal, starlingmesh._forks
starlingmesh._forks.PAUSE_TIMEOUT = 60
run = asyncio.new_event_loop().run_until_complete  # async_to_sync has threads of its own
channel = run(layer.new_channel())
run(layer.group_add("room", channel))
for number in range(20):
    if not os.fork():
        os._exit(0)
    run(send([number]))
    assert run(layer.receive(channel))["number"] == number
signal.raise_signal(signal.SIGTERM)
signal.pause()
"""
    program = starling.code(1, SENDER + code)
    assert (program.wait(), program.output) == (-signal.SIGTERM, "")


@pytest.mark.parametrize("patch", PATCHES)
def test_the_layer_works_with_greenlets(starling: Starling, patch: str) -> None:
    code = """
channel = async_to_sync(layer.new_channel)()
async_to_sync(layer.group_add)("room", channel)
async_to_sync(layer.send)("jobs", {"type": "test"})
async_to_sync(send)(range(100))
print("received", async_to_sync(layer.receive)(channel)["number"], async_to_sync(layer.receive)("jobs"))
"""
    program = starling.code(1, patch + SENDER + code)
    assert program.expect("received") == "received 0 {'type': 'test'}"
    assert program.wait() == 0


@pytest.mark.parametrize("patch", PATCHES)
def test_with_greenlets_the_layer_logs_and_survives_a_restart_of_the_sidecar(alone: Starling, patch: str) -> None:
    code = """
channel = async_to_sync(layer.new_channel)()
print("ready")
print("received", async_to_sync(layer.receive)(channel))
async_to_sync(layer.receive)(channel)
"""
    program = alone.code(1, patch + SENDER + code, gap_type="gap")
    program.expect("ready")
    alone.cluster.kill("node-1")
    program.expect("no connection to the sidecar")
    alone.cluster.start("node-1")
    assert program.expect("received") == "received {'type': 'gap'}"


@pytest.mark.parametrize("normal", [False, True])
@in_loop
async def test_a_canceled_receive_loses_no_message(starling: Starling, normal: bool) -> None:
    layer = starling.layer(1)
    channel = await layer.new_channel()
    channel = "jobs" if normal else channel
    for steps in range(6):
        canceled, other = asyncio.create_task(take(layer, channel, 1)), asyncio.create_task(take(layer, channel, 1))
        await asyncio.sleep(0)
        await layer.send(channel, numbered(steps))
        for _ in range(steps):
            await asyncio.sleep(0)
        if canceled.cancel():
            assert await other == [steps]
        else:
            assert canceled.result() == [steps]
            other.cancel()


@in_loop
async def test_threads_share_a_layer(starling: Starling) -> None:
    sender, members = starling.layer(1), await members_around(starling, 1)

    async def send(name: int) -> None:
        for number in range(100):
            await sender.group_send("room", numbered([name, number]))

    await asyncio.gather(*(asyncio.to_thread(asyncio.run, send(name)) for name in range(4)))
    sent = [[name, number] for name in range(4) for number in range(100)]
    for layer, channel in members:
        assert sorted(await take(layer, channel, 400), key=lambda pair: pair[0]) == sent


@in_loop
async def test_messages_of_a_normal_channel_outlive_the_process_that_has_them(
    starling: Starling, caplog: pytest.LogCaptureFixture
) -> None:
    first, second, worker = starling.layer(1), starling.layer(2), starling.layer(1)
    for number in range(3):
        await first.send("jobs", numbered(number))
    await second.new_channel()
    until(lambda: first._process().link.directory.get("*"))
    await first.close()
    assert await take(worker, "jobs", 3) == [0, 1, 2]

    alone = starling.layer(1, prefix="alone" + starling.prefix)
    await alone.send("jobs", numbered(0))
    await alone.close()
    assert "1 messages of the channel jobs are lost" in caplog.text


@in_loop
async def test_a_close_logs_the_messages_that_consumers_have_not_received(
    alone: Starling, caplog: pytest.LogCaptureFixture
) -> None:
    layer = alone.layer(1)
    idle, canceled, departed = [await layer.new_channel() for _ in range(3)]
    receiving = asyncio.create_task(layer.receive(canceled))
    await asyncio.sleep(0)
    receiving.cancel()
    await asyncio.wait([receiving])
    await layer.group_add("room", departed)
    for channel in (idle, canceled, departed):
        await layer.send(channel, numbered(0))
    await layer.group_discard("room", departed)
    await layer.receive(idle)
    await layer.close()
    assert "was closed" not in caplog.text

    busy = await layer.new_channel()
    await layer.group_add("room", busy)
    for number in range(3):
        await layer.group_send("room", numbered(number))
    await layer.group_discard("room", busy)
    await layer.receive(busy)
    await layer.close()
    assert "closed before its consumers had received 2 messages" in caplog.text


@in_loop
async def test_a_process_that_only_sends_keeps_messages_until_another_one_can(starling: Starling) -> None:
    sender, keeper = starling.layer(1), starling.layer(2)
    await sender.send("jobs", numbered(0))
    await keeper.new_channel()
    until(lambda: keeper._process().boxes.count("jobs"))


@in_loop
async def test_the_channel_of_a_process_that_has_exited_accepts_everything(starling: Starling) -> None:
    gone, sender = starling.layer(1), starling.layer(2, capacity=1)
    channel = await gone.new_channel()
    await gone.close()
    for name in (channel, channel, "made.up!name"):
        await sender.send(name, numbered(0))
        await sender.group_add("room", name)
        await sender.group_discard("room", name)
    assert (await gone.new_channel()).split("!")[0] != channel.split("!")[0]


@in_loop
async def test_a_gap_stands_where_messages_were_dropped_or_have_expired(alone: Starling) -> None:
    layer, brief = alone.layer(1, capacity=2, gap_type="gap"), alone.layer(1, expiry=0.001)
    channel = await layer.new_channel()
    await layer.group_add("room", channel)
    for number in range(4):
        await layer.group_send("room", numbered(number))
    assert await take(layer, channel, 1) == [0]
    await layer.group_send("room", numbered(4))
    assert [await layer.receive(channel) for _ in range(3)] == [numbered(1), {"type": "gap"}, numbered(4)]
    await brief.send(channel, numbered("expired"))
    await asyncio.sleep(0.002)
    assert await layer.receive(channel) == {"type": "gap"}


@in_loop
async def test_a_reconnection_is_one_gap_for_all_groups(
    starling: Starling, directory: Path, crash: Callable[[], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    path = str(directory / "api.sock")
    layer = starling.layer(1, socket=path, gap_type="gap")
    channel = await layer.new_channel()
    for group in range(50):
        await layer.group_add(f"room{group}", channel)
    boxes, gaps = layer._process().boxes, []
    put_gap = boxes.put_gap

    def count(**where: Any) -> bool:
        gaps.append(where)
        return bool(put_gap(**where))

    monkeypatch.setattr(boxes, "put_gap", count)
    crash()
    assert await layer.receive(channel) == {"type": "gap"}
    await starling.layer(1, socket=path).group_send("room49", numbered(1))
    assert await take(layer, channel, 1) == [1]
    assert len(gaps) == 1


@in_loop
async def test_members_get_a_gap_if_it_is_unknown_whether_a_message_was_sent(
    starling: Starling, directory: Path
) -> None:
    proxy = Proxy(str(directory / "proxy"), starling.cluster.sockets["node-1"])
    sender, receiver = starling.layer(1, socket=proxy.path), starling.layer(2, gap_type="gap")
    channel = await receiver.new_channel()
    await receiver.group_add("room", channel)
    for send, to in ((sender.group_send, "room"), (sender.send, channel)):
        await send(to, numbered("before"))
        while await take(receiver, channel, 1) != ["before"]:
            pass
        proxy.break_after = 5000
        await send(to, numbered("x" * 10_000))
        await send(to, numbered("after"))
        assert await take(receiver, channel, 1) == [None]
        while (number := (await take(receiver, channel, 1))[0]) != "after":
            assert number is None
    await sender.close()
    proxy.close()


@in_loop
async def test_groups_and_workers_continue_after_the_sidecar_has_crashed(
    starling: Starling, directory: Path, crash: Callable[[], None], caplog: pytest.LogCaptureFixture
) -> None:
    path = str(directory / "api.sock")
    told = starling.layer(1, socket=path, gap_type="gap")
    silent, sender = starling.layer(1, socket=path), starling.layer(1, socket=path)
    first, second = await told.new_channel(), await silent.new_channel()
    for channel in (first, second):
        await sender.group_add("room", channel)
    job = asyncio.create_task(take(silent, "jobs", 1))
    crash()
    assert await told.receive(first) == {"type": "gap"}
    for layer in (told, silent, sender):
        await layer.group_add("other", await layer.new_channel())  # this waits for the connection
    await sender.group_send("room", numbered(1))
    await sender.send("jobs", numbered("job"))
    assert await take(silent, second, 1) == [1]
    assert await job == ["job"]
    assert "may have missed messages" in caplog.text


@pytest.mark.parametrize("has_mirror", [True, False], ids=["mirror", "late mirror"])
@in_loop
async def test_a_discard_takes_effect_while_the_sidecar_of_the_consumer_is_away(
    failing: Starling, monkeypatch: pytest.MonkeyPatch, has_mirror: bool
) -> None:
    if not has_mirror:
        monkeypatch.setattr(Discards, "_follow", lambda *_: asyncio.sleep(0))
    moderator, server = failing.layer(1), failing.layer(2)
    removed, staying = await server.new_channel(), await server.new_channel()
    for channel in (removed, staying):
        await server.group_add("room", channel)

    with App(socket=failing.cluster.sockets["node-1"]) as app:
        stored = app.bucket(f"channels.{failing.prefix}.discards")
        failing.cluster.kill("node-2")
        until(lambda: len(app.members()) == 2)
        await moderator.group_discard("room", removed)
        failing.cluster.start("node-2")
        if has_mirror:  # it needs no message
            until(lambda: not stored.entries())

        # Messages are lost until the server has subscribed again.
        received = asyncio.create_task(take(server, staying, 1))
        while not received.done():
            await moderator.group_send("room", numbered("private"))
            await asyncio.wait([received], timeout=0.1)
        assert await received == ["private"]
        assert server._process().boxes.count(removed) == 0
        until(lambda: not stored.entries())

    await moderator.group_add("room", removed)
    await moderator.group_send("room", numbered("welcome back"))
    while await take(server, removed, 1) != ["welcome back"]:
        pass


@in_loop
async def test_a_node_that_is_draining_still_gets_the_messages_of_its_channels(alone: Starling) -> None:
    sender, receiver = alone.layer(1), alone.layer(1)
    channel = await receiver.new_channel()
    subprocess.run(["starling", "drain", "--socket", alone.cluster.sockets["node-1"]], check=True)
    await sender.send(channel, numbered(1))
    assert await take(receiver, channel, 1) == [1]


@in_loop
async def test_members_on_the_other_side_of_a_partition_get_a_gap(failing: Starling) -> None:
    sender, near, far = failing.layer(1), failing.layer(2), failing.layer(3, gap_type="gap")
    members = [(layer, await layer.new_channel()) for layer in (near, far)]
    for layer, channel in members:
        await layer.group_add("room", channel)
    await sender.group_send("room", numbered(0))  # only a node that has sent to a group causes a gap in it
    while await take(*members[1], 1) != [0]:
        pass
    failing.cluster.cut("1,2", "3")
    await sender.group_send("room", numbered(1))
    assert await take(*members[0], 2) == [0, 1]
    assert await take(*members[1], 1) == [None]
    failing.cluster.heal()


@in_loop
async def test_a_first_message_behind_a_partition_arrives_or_is_a_gap_after_it(failing: Starling) -> None:
    sender, far = failing.layer(1), failing.layer(3, gap_type="gap")
    channel = await far.new_channel()
    await far.group_add("room", channel)
    failing.cluster.cut("1,2", "3")
    await sender.group_send("room", numbered(1))
    with App(socket=failing.cluster.sockets["node-3"]) as app:
        until(lambda: len(app.members()) == 1)
    failing.cluster.heal()
    assert await take(far, channel, 1) in ([1], [None])


@in_loop
async def test_a_missing_sidecar_is_an_error_until_it_is_there(starling: Starling, directory: Path) -> None:
    layer = starling.layer(1, socket=str(directory / "late"), timeout=0.1)
    for call in (layer.new_channel(), layer.group_send("room", {}), layer.send("jobs", {}), layer.receive("jobs")):
        with pytest.raises(Error, match=r"cannot connect to a sidecar.*late"):
            await call
    layer._process().link.timeout = PATIENCE
    os.symlink(starling.cluster.sockets["node-1"], directory / "late")
    await layer.send("jobs", numbered(1))
    assert await take(layer, "jobs", 1) == [1]


@in_loop
async def test_a_task_learns_that_messages_of_its_loop_were_not_sent(
    alone: Starling, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(_outbox, "LOOP_PAUSE", 3600)
    layer = alone.layer(1)
    for number in range(20):
        await layer.group_send("room", numbered(number))
    await layer.close_pools()
    layer._process().link.timeout = 0.1
    alone.cluster.kill("node-1")
    with pytest.raises(Error):  # noqa: PT012
        for number in range(257):
            await layer.group_send("room", numbered(number))
    assert "messages to the group room were not sent" in caplog.text


@in_loop
async def test_bad_messages_and_settings_get_clear_errors(starling: Starling) -> None:
    layer = starling.layer(1)
    channel = await layer.new_channel()
    for send, to in ((layer.send, channel), (layer.send, "jobs"), (layer.group_send, "room")):
        with pytest.raises(MessageTooLarge, match=r"api\.message_max"):
            await send(to, numbered(bytes(4 << 20)))
        with pytest.raises(TypeError, match="must be a dict"):
            await send(to, [1])
        with pytest.raises(TypeError, match="set"):
            await send(to, numbered({1}))
    for key, value in {"prefix": "a@b", "capacity": 0, "expiry": "60", "channel_capacity": {"a": None}}.items():
        with pytest.raises(ValueError, match=key):
            starling.layer(1, **{key: value})


@in_loop
async def test_each_option_of_channels_redis_works_or_names_its_remedy(starling: Starling) -> None:
    known = inspect.signature(StarlingChannelLayer).parameters
    for redis in (RedisChannelLayer, RedisPubSubLoopLayer):
        assert inspect.signature(redis).parameters.keys() - known.keys() <= {"channel_layer", "kwargs"}
    refused = {"symmetric_encryption_keys": ["key"], "on_reconnect": print, "serializer_format": "pickle"}
    for key, value in refused.items():
        with pytest.raises(ValueError, match=key):
            starling.layer(1, **{key: value})

    layer = starling.layer(1, serializer_format="json", random_prefix_length=0, symmetric_encryption_keys=None)
    await layer.send("jobs", numbered({1: "é"}))
    assert await take(layer, "jobs", 1) == [{"1": "é"}]
    with pytest.raises(ValueError, match=r"remove hosts.*its own prefix") as refusal:
        starling.layer(1, hosts=["redis://:secret@127.0.0.1/1"])
    assert "secret" not in str(refusal.value)


@in_loop
async def test_the_layer_carries_values_that_strict_json_refuses(starling: Starling) -> None:
    value = [float("inf"), b"\xff", {1: "a", "1": "b"}]
    sender, receiver = starling.layer(1), starling.layer(2)
    channel = await receiver.new_channel()
    await sender.send(channel, numbered(value))
    assert await take(receiver, channel, 1) == [value]


def test_a_layer_that_is_not_used_any_more_ends_its_thread(starling: Starling) -> None:
    before = set(threading.enumerate())
    layer = StarlingChannelLayer(**starling.settings(1)["CONFIG"])
    asyncio.run(layer.new_channel())
    (thread,) = (t for t in set(threading.enumerate()) - before if t.name == "starlingmesh-channels")
    del layer
    gc.collect()
    until(lambda: not thread.is_alive())


@in_loop
async def test_a_batch_exceeds_the_capacity_only_while_the_channel_is_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_mailboxes, "READING", 3600)
    topics: set[str] = set()
    boxes = Mailboxes(False, topics.add, topics.remove)
    for channel, capacity in {"read!": 100, "unread!": 100, "exact!": 99}.items():
        boxes.join("room", channel, 3600, capacity)
    for channel in ("read!", "exact!"):
        boxes.put(channel, (time.monotonic() + 3600, b""), 1)
        await boxes.receive(channel)
    assert not boxes.put_group("room", [b""] * 1000, 3600)
    assert [boxes.count(channel) for channel in ("read!", "unread!", "exact!")] == [1000, 100, 99]
    pauses = [boxes.put_group("room", [bytes(1 << 20)], 3600) for _ in range(70)]
    assert [pause > 0 for pause in pauses[:3]] == [False, True, True]
    assert boxes.count("read!") == 1063


def test_what_has_expired_needs_no_memory() -> None:
    topics: set[str] = set()
    boxes = Mailboxes(True, topics.add, topics.remove)
    boxes.join("old", "a!", -1, 1)
    boxes.join("new", "b!", 3600, 1)
    boxes.put("a!", (0, b"expired"), 1)
    boxes.put_group("new", [b"waits"], 3600)
    boxes.sweep(-1, -1)
    assert (topics, list(boxes._boxes)) == ({"new"}, ["b!"])


def test_the_library_needs_channels_only_for_the_layer(directory: Path) -> None:
    code = "import sys; sys.modules.update(channels=None, msgpack=None, django=None)\n"
    code += "import starlingmesh, starlingmesh.aio, starlingmesh.testing; print('imported')\n"
    program = Program(directory, "", "-c", code + "import starlingmesh.channels")
    program.expect("imported")
    assert program.expect("install starlingmesh[channels]")
    program.kill()

"""The payloads of a batch, in one byte string. Each has its length before it, as a varint."""

from collections.abc import Iterator

BATCH_MAX = 1024
"""How many messages the sidecar accepts in one batch."""

LENGTH_MAX = 3
"""How many bytes the length of a payload needs at most. A batch is smaller than 2 MiB."""

_SHORT = [bytes([size]) for size in range(0x80)]


def pack(payloads: list[bytes]) -> bytes:
    parts = payloads * 2
    parts[::2] = [_SHORT[size] if size < 0x80 else varint(size) for size in map(len, payloads)]
    parts[1::2] = payloads
    return b"".join(parts)


def unpack(data: bytes, count: int) -> Iterator[bytes]:
    """Yield the payloads of a batch. With the count 0, the data is a single payload."""
    if not count:
        yield data
    end = 0
    for _ in range(count):
        size, start = data[end], end + 1
        if size >= 0x80:
            size &= 0x7F
            while data[start - 1] >= 0x80:
                size |= (data[start] & 0x7F) << 7 * (start - end)
                start += 1
        end = start + size
        yield data[start:end]


def varint(number: int) -> bytes:
    return _SHORT[number] if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)

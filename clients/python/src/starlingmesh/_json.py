"""JSON and text that never change a value silently."""

import json
import logging
import re

log = logging.getLogger("starlingmesh")

_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode

# Only a text with such a key can come from a key that is not a str. A search is faster than parsing the text.
_CONVERTED_KEY = re.compile(r'"(?:[-\d][-+.e\d]*|true|false|null)":')

_strict_encoding = True
_strict_decoding = False  # each stored value must open
_warned: set[str] = set()


def configure_values(*, strict: bool) -> None:
    """Set what all apps of this process do if a value changes, for example NaN to None.

    With strict, they raise a TypeError or a ValueError. Without it, they log one warning for each kind of change.
    Until this is called, encoding is strict and decoding is not.
    """
    global _strict_encoding, _strict_decoding
    _strict_encoding = _strict_decoding = strict


def _changed(change: str, error: Exception, is_strict: bool) -> None:
    """Report a change. Its text must not contain data, so that the number of warnings is limited."""
    if is_strict:
        raise error
    if change not in _warned:
        _warned.add(change)
        log.warning("%s (%s); configure_values(strict=True) makes this an error", change, error)


def encode(value: object) -> bytes:
    """Return a value as JSON. Raise TypeError or ValueError if the json module cannot encode it."""
    try:
        text = _encode(value)
    except ValueError:
        # The json module writes NaN and Infinity, which other languages cannot read.
        text = _encode(json.loads(json.dumps(value), parse_constant=lambda _: None))
        refusal = ValueError("JSON has no NaN or infinity; replace them, for example with None")
        _changed("NaN and infinity become None", refusal, _strict_encoding)
    keys = _CONVERTED_KEY.findall(text)
    if len(keys) > len(set(keys)):  # only parsing shows whether the equal ones are in the same dict
        json.loads(text, object_pairs_hook=_check_keys)
    try:
        return text.encode()
    except UnicodeEncodeError as error:
        _changed(
            "a surrogate in a str is sent as a JSON escape, which other languages can replace", error, _strict_encoding
        )
        return text.encode(errors="backslashreplace")


def decode_text(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        _changed("invalid bytes of a text become U+FFFD", error, _strict_decoding)
        return data.decode(errors="replace")


def _check_keys(pairs: list[tuple[str, object]]) -> None:
    seen = set()
    for key, _ in pairs:
        if key in seen:
            error = TypeError(f"two keys of a dict both become {key!r}, because the keys of JSON are strings")
            _changed("of keys that collide, only the last one arrives", error, _strict_encoding)
        seen.add(key)

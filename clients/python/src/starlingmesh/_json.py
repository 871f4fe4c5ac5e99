"""JSON that arrives as it was sent. A value that JSON would change is an error."""

import json
import re

_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode

# Only a text with such a key can come from a key that is not a str. A search is faster than walking the value.
_CONVERTED_KEY = re.compile(r'"(?:[-\d][-+.e\d]*|true|false|null)":')


def encode(value: object) -> bytes:
    """Return a value as JSON. Raise TypeError or ValueError for NaN, sets, nested bytes and keys that are not a str."""
    text = _encode(value)
    if _CONVERTED_KEY.search(text):
        _check_keys(value)
    return text.encode()


def _check_keys(value: object) -> None:
    if isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str):
                raise TypeError(f"the key {key!r} would arrive as a str, because JSON has no other keys; use str(key)")
            _check_keys(item)
    elif isinstance(value, (list, tuple)):
        for item in value:
            _check_keys(item)

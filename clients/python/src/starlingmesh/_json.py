"""JSON that loses nothing. A value of which JSON would lose a part is an error."""

import json
import re

_encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode

# Only a text with such a key can come from a key that is not a str. A search is faster than parsing the text.
_CONVERTED_KEY = re.compile(r'"(?:[-\d][-+.e\d]*|true|false|null)":')


def encode(value: object) -> bytes:
    """Return a value as JSON. Raise TypeError or ValueError for NaN, sets, nested bytes and keys that would collide."""
    text = _encode(value)
    if _CONVERTED_KEY.search(text):
        json.loads(text, object_pairs_hook=_check_keys)
    return text.encode()


def _check_keys(pairs: list[tuple[str, object]]) -> None:
    seen = set()
    for key, _ in pairs:
        if key in seen:
            raise TypeError(f"two keys of a dict would both arrive as {key!r}, because the keys of JSON are strings")
        seen.add(key)

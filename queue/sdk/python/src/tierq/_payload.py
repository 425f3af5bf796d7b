"""Payloads as JSON."""

import json
import math
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any

from ._log import Warnings

Encoder = Callable[[Any], object]
Decoder = Callable[[dict[str, Any]], object]

_new_encoder = partial(json.JSONEncoder, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
_plain = _new_encoder().encode
# Matches each name that can have come from a key of another type than str, so that most payloads need no second look.
_CONVERTED_KEY = re.compile(rb'"(?:-?\d[\d.e+-]*|true|false|null)":')
_warn = Warnings("payload")


def encode(payload: object, encoder: Encoder | None) -> bytes:
    """Return the payload's JSON. Raise TypeError or ValueError for a value that would lose its content."""
    try:
        body = (_new_encoder(default=encoder).encode(payload) if encoder else _plain(payload)).encode()
    except (TypeError, ValueError, RecursionError) as error:
        refusal = TypeError if isinstance(error, TypeError) else ValueError
        if encoder:
            raise refusal(f"payload: use only values that JSON or the encoder has: {error}") from error
        raise refusal(f"payload: use only values that JSON has: {error}{_advice(payload)}") from None
    if _CONVERTED_KEY.search(body):
        _check_keys(payload)
    return body


def decode(body: bytes, decoder: Decoder | None = None) -> Any:
    text = body.decode(errors="replace")
    return json.loads(text, parse_constant=_refuse_constant, object_hook=decoder) if decoder else _from_json(text)


def _refuse_constant(name: str) -> None:
    raise ValueError(f"{name} is not JSON")


_from_json = json.JSONDecoder(parse_constant=_refuse_constant).decode


def _check_keys(payload: object) -> None:
    for path, value in _walk(payload, "payload"):
        if isinstance(value, dict) and not all(isinstance(key, str) for key in value):
            if len({key if isinstance(key, str) else _plain(key) for key in value}) < len(value):
                raise ValueError(f"payload: two keys of {path} have the same JSON form: use only str keys")
            _warn("the handler gets the keys of %s as str: use str keys", path)


def _advice(payload: object) -> str:
    with suppress(RecursionError):  # The payload may contain itself.
        for path, value in _walk(payload, "payload"):
            if isinstance(value, float) and not math.isfinite(value):
                return f", at {path}"
            if not isinstance(value, dict | list | tuple | str | int | float | None):
                return f", at {path}: convert it, or give the Client an encoder"
    return ""


def _walk(value: object, path: str) -> Iterator[tuple[str, object]]:
    yield path, value
    if isinstance(value, dict | list | tuple):
        for key, member in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _walk(member, f"{path[:200]}[{key!r:.40}]")

"""Checks of arguments. An error names the argument, and never quotes a key or a payload."""

import inspect
import math
import re
from collections.abc import Callable
from datetime import timedelta
from typing import Any, TypeVar

Duration = float | timedelta
DAY = 86_400
_F = TypeVar("_F", bound=Callable[[Any], object])


def seconds(field: str, value: Duration, least: float = 0, most: float = 3650 * DAY) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise TypeError(f"{field}: use a number of seconds or a timedelta, not {type(value).__name__}")
    if not least <= value <= most:
        raise ValueError(f"{field}: use {least} to {most} seconds, not {value}")
    return value


def milliseconds(value: float) -> int:
    """Round seconds up, because 0 means "not set" to a host."""
    return math.ceil(value * 1000)


def integer(field: str, value: int, least: int, most: int) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{field}: use an int, not {type(value).__name__}")
    if not least <= value <= most:
        raise ValueError(f"{field}: use {least} to {most}, not {value}")
    return value


def data(field: str, value: str | bytes, most: int, least: int = 0, errors: str = "surrogateescape") -> bytes:
    if isinstance(value, str):
        try:
            value = value.encode(errors=errors)
        except UnicodeError:
            raise ValueError(f"{field}: use valid Unicode, without lone surrogates") from None
    if not isinstance(value, bytes):
        raise TypeError(f"{field}: use str or bytes, not {type(value).__name__}")
    if not least <= len(value) <= most:
        raise ValueError(f"{field}: use {least} to {most} bytes, not {len(value)}")
    return value


def text(field: str, value: str, most: int) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{field}: use a str, not {type(value).__name__}")
    data(field, value, most, least=1, errors="strict")
    return value


def kind(value: str) -> str:
    return text("kind", value, 128)


def name(field: str, value: str) -> str:
    if not re.fullmatch(r"[\w-][\w.-]*", text(field, value, 80), re.ASCII):
        raise ValueError(f"{field}: use A-Z a-z 0-9 . _ - with no dot first, not {value!r}")
    return value


def group(value: str) -> str:
    return "$default" if value in ("", "$default") else name("group", value)


def flag(field: str, value: bool) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{field}: use True or False, not {type(value).__name__}")
    return value


def function(field: str, value: Callable[[Any], object], argument: str) -> None:
    try:
        inspect.signature(value, follow_wrapped=False).bind(None)
    except TypeError:
        raise TypeError(f"{field}: use a function that takes one argument, {argument}") from None
    except ValueError:
        pass  # Some built-in functions have no signature.


def optional_function(field: str, value: _F | None, argument: str) -> _F | None:
    """Check a function whose result is used at once."""
    if value is not None:
        function(field, value, argument)
        if inspect.iscoroutinefunction(value):
            raise TypeError(f"{field}: use a plain function, not an async one")
    return value

"""The texts that describe an exception: one line for the reason, and the traceback for the job's history."""

import sys
import traceback
from collections.abc import Sequence

_REASON_BYTES = 255
_DETAIL_BYTES = 8192
_GAP = b"\n[...]\n"
_MAX_CAUSES = 64
_MAX_FRAMES = 100  # of each exception


def members(error: BaseException) -> Sequence[BaseException]:
    """Return the exceptions of an exception group, such as that of an asyncio.TaskGroup."""
    if sys.version_info >= (3, 11) and isinstance(error, BaseExceptionGroup):  # noqa: F821
        return error.exceptions
    return ()


def describe(error: BaseException) -> str:
    return f"{type(error).__name__}: {_message(error)}".removesuffix(": ")


def reason_of(text: str, cause: BaseException | None = None) -> str:
    """Return the text and then the root of the cause, in one line of 255 bytes. An older host refuses more."""
    line = _line(text, _REASON_BYTES)
    if cause is None:
        return line
    root = _root(cause)
    if _line(_message(root) or type(root).__name__, _REASON_BYTES // 2) in line:
        return line
    # A long text gives way to the root cause, down to half of the space.
    end = _line(describe(root), max(_REASON_BYTES - len(line.encode()) - 2, _REASON_BYTES // 2))
    return f"{_line(line, _REASON_BYTES - len(end.encode()) - 2)}: {end}"


def detail_of(error: BaseException) -> str:
    """Return the traceback with all causes. Of a long one, a host keeps the first and the last 4 KiB."""
    try:
        text = "".join(traceback.format_exception(error, limit=-_MAX_FRAMES))
    except BaseException:  # The exception's own methods and properties can raise anything.
        text = describe(error)
    data = text.rstrip().encode(errors="replace")
    if len(data) > _DETAIL_BYTES:
        half = (_DETAIL_BYTES - len(_GAP)) // 2
        data = data[:half] + _GAP + data[-half:]
    return data.decode(errors="ignore")


def _root(error: BaseException) -> BaseException:
    """Follow the chain that a traceback shows, and the first exception of each group."""
    for _ in range(_MAX_CAUSES):  # A chain can be a circle.
        links = *members(error), error.__cause__, None if error.__suppress_context__ else error.__context__
        if (cause := next((link for link in links if link is not None), None)) is None:
            break
        error = cause
    return error


def _message(error: BaseException) -> str:
    try:
        return str(error)
    except BaseException:
        return ""


def _line(text: str, most: int) -> str:
    return " ".join(text[:_DETAIL_BYTES].split()).encode(errors="replace")[:most].decode(errors="ignore")

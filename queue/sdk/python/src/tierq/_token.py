"""The client's token, and its renewal."""

import codecs
import math
import os
import re
import threading
import time
from collections.abc import Callable

from ._errors import Error
from ._log import Warnings
from ._settings import Path

_MAX_BYTES = 64 << 10
_MAX_AGE = 60
_MIN_AGE = 0.25
_REFUSAL_PATIENCE = 3  # A host may not have heard of a new token yet.


def _parse(field: str, text: str) -> str:
    if not isinstance(text, str):
        raise TypeError(f"{field}: use a str, not {type(text).__name__}")
    token = re.sub(r"(?<!\S)#[^\r\n]*", "", text.removeprefix("\ufeff")).strip()
    if len(text) > _MAX_BYTES or not re.fullmatch(r"[!-~]*", token):
        raise ValueError(f"{field}: keep only the token, which is one word of ASCII of at most 64 KiB")
    return token


def _read(path: Path) -> str:
    field = "token_file (TIERQ_TOKEN_FILE)"
    try:
        with open(path, "rb") as file:
            raw = file.read(_MAX_BYTES + 1)
    except OSError as error:
        raise ValueError(f"{field}: cannot read the file: {error.strerror}") from None
    utf16 = raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return _parse(field, raw.decode("utf-16" if utf16 else "utf-8", "replace"))


class Token:
    """Keeps the token, and asks its file or function again after a minute or a refusal. Any thread may call it."""

    def __init__(self, token: str | Callable[[], str] | None, file: Path | None) -> None:
        if token and file:
            raise ValueError("token and token_file: set only one")
        if token is None and file is None:
            token, file = os.environ.get("TIERQ_TOKEN"), os.environ.get("TIERQ_TOKEN_FILE")
        self._source: Callable[[], str] | None = None
        self._value = ""
        if file:
            self._value = _read(file)
            path = os.path.abspath(file)
            if os.path.isfile(path):  # A pipe can be read only once.
                self._source = lambda: _read(path)
        elif callable(token):
            self._source = lambda: _parse("token", token())
        else:
            self._value = _parse("token (TIERQ_TOKEN)", token or "")
        self._asked_at = -math.inf
        self._refused_at: float | None = None
        self._ever_accepted = False
        self._lock = threading.Lock()
        self._warn = Warnings("token")

    def after_fork(self) -> None:
        self._lock = threading.Lock()

    def get(self, timeout: float) -> str:
        # While one thread asks the source, the others go on with the previous token if there is one.
        if self._source and self._lock.acquire(timeout=0 if self._value else timeout):
            try:
                self._renew(self._source)
            finally:
                self._lock.release()
        return self._value

    def _renew(self, source: Callable[[], str]) -> None:
        max_age = _MAX_AGE if self._refused_at is None else _MIN_AGE
        if time.monotonic() - self._asked_at < max_age:
            return
        try:
            self._value = source() or self._value
        except Exception as error:
            if not self._value:
                raise Error("UNAVAILABLE", f"the token source has failed: {error!r}") from error
            self._warn("the source has failed, so the previous token stays in use: %r", error)
        self._asked_at = time.monotonic()

    def accepted(self) -> None:
        self._ever_accepted, self._refused_at = True, None

    def refused(self, code: str) -> bool:
        """Note a 401, and return whether another try may succeed."""
        since = self._refused_at = self._refused_at or time.monotonic()
        if code == "TOKEN_EXPIRED":
            return self._source is not None
        if self._source and self._ever_accepted:
            return True
        return bool(self._value or self._source) and time.monotonic() - since < _REFUSAL_PATIENCE

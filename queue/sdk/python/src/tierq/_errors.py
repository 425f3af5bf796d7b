"""Errors of calls."""

from typing import Literal

from . import _wire

Effect = Literal["none", "maybe", "done"]
_EFFECTS: dict[str, Effect] = {"EFFECT_NONE": "none", "EFFECT_DONE": "done"}


class Error(Exception):
    """A call has failed.

    Attributes:
        code: The name of the error code, such as "UNKNOWN_QUEUE".
        effect: "none" if nothing was changed, or "maybe" if the outcome is unknown.
        error_class: The code's class, such as "retry" or "permanent".
        status: The HTTP status, or 0 if there was no response.
        retry_after: The pause in seconds that the host has asked for, or 0.
        dedup_id: For a publish, the id with which the message can be sent again without storing it twice.
    """

    def __init__(self, code: str, text: str, effect: Effect = "none", error_class: str = "retry") -> None:
        super().__init__(code, text)
        self.code = code
        self.text = text
        self.effect = effect
        self.error_class = error_class
        self.status = 0
        self.retry_after = 0.0
        self.dedup_id: str | bytes | None = None

    def __str__(self) -> str:
        return f"{self.code}: {self.text} (effect: {self.effect})"

    @property
    def retryable(self) -> bool:
        """Whether the same request may succeed later, or at another host."""
        return self.error_class in ("retry", "ask-again", "operator")


class StuckError(RuntimeError):
    """A worker has stopped because handlers ignore cancellation. Exit the process, since threads cannot be killed."""


def refusal(result: _wire.Status, status: int = 200) -> Error:
    """Convert the detail of a failed call, or a refused item of a response. An older host sends no class."""
    by_status = "retry" if status in (200, 401, 429) or status >= 500 else "permanent"
    effect = _EFFECTS.get(result.get("effect", ""), "maybe")
    error = Error(result.get("name", "UNKNOWN"), result.get("text", ""), effect, result.get("class", by_status))
    error.status = status
    return error

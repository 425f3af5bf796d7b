"""The meaning of a response that has not come from a host. The body is never quoted, because it may echo a request."""

from ._errors import Error
from ._settings import Address

_ROUTES = "check the address, and the proxy's routes"
# These statuses are final.
_REFUSALS = {
    403: ("NOT_PERMITTED", "a proxy refuses this caller: check the proxy's access rules"),
    407: ("AUTH_FAILED", "a proxy wants its own credentials: check the proxy's authentication"),
    413: ("TOO_LARGE", "raise the proxy's limit on request bodies, such as nginx's client_max_body_size"),
    431: ("MALFORMED_PAYLOAD", "raise the proxy's limit on headers"),
    **dict.fromkeys((400, 405, 411, 414, 415, 501), ("MALFORMED_PAYLOAD", _ROUTES)),
    **dict.fromkeys(range(300, 400), ("MALFORMED_PAYLOAD", f"the client follows no redirect: {_ROUTES}")),
}
# These statuses can pass, as when a proxy reloads its routes.
_PASSING = {
    401: ("AUTH_FAILED", "a proxy refuses the token: check the proxy's authentication"),
    404: ("UNAVAILABLE", "check the address and the method, and that the hosts' version has this call"),
    429: ("RATE_LIMITED", "a proxy limits the requests: slow down, or raise its limit"),
}


def foreign_error(address: Address, status: int, content: bytes) -> Error:
    if status == 400 and b"HTTPS" in content:
        error = Error("TLS_FAILED", f"{address} expects TLS: set ca (TIERQ_CA), or write https://", "none", "operator")
    elif known := _REFUSALS.get(status) or _PASSING.get(status):
        error_class = "permanent" if status == 413 else "fatal" if status in _REFUSALS else "retry"
        error = Error(known[0], f"{address} sent HTTP {status}: {known[1]}", "none", error_class)
    else:
        error = Error("UNAVAILABLE", f"{address} sent HTTP {status} without a TierQ response", "maybe")
    error.status = status
    return error

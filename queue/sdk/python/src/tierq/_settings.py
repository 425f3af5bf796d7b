"""Addresses and TLS, read as the Go client reads them."""

import os
import re
import ssl
from collections.abc import Sequence
from typing import NamedTuple

from ._log import Warnings

Path = str | os.PathLike[str]
_ADDRESS = re.compile(r"(?:(https?)://)?((?:[\w-]{1,63}\.)*[\w-]{1,63}\.?|\[[\w:.%]+\])(?::(\d{1,5}))?/?", re.ASCII)


def setting(value: Path | None, variable: str) -> str:
    """Return the argument, or the environment's value if the argument is None."""
    return os.environ.get(variable, "") if value is None else os.fspath(value)


class Address(NamedTuple):
    scheme: str
    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def parse_addresses(addrs: str | Sequence[str] | None) -> list[Address]:
    if addrs is None:
        addrs = os.environ.get("TIERQ_ADDR") or "127.0.0.1:7188"
    entries = [str(entry).strip() for entry in (addrs.split(",") if isinstance(addrs, str) else addrs)]
    if not any(entries):
        raise ValueError("addrs (TIERQ_ADDR): give at least one host:port of a full host")
    return [_parse_address(entry) for entry in entries if entry]


def _parse_address(entry: str) -> Address:
    if match := _ADDRESS.fullmatch(entry):
        scheme, host, digits = match.groups("")
        port = int(digits or {"http": 80, "https": 443}.get(scheme, 0))
        if 0 < port < 65536:
            return Address(scheme, host.strip("[]"), port)
    without_password = re.sub(r".*@", "...@", entry)
    raise ValueError(f"addrs (TIERQ_ADDR): {without_password!r} is not host:port")


class Tls:
    """A TLS context that follows its files, so that a worker outlives its certificate."""

    def __init__(self, ca: str, cert: str, key: str, server_name: str) -> None:
        if bool(cert) != bool(key):
            raise ValueError("cert (TIERQ_CERT) and cert_key (TIERQ_CERT_KEY): set both, or neither")
        self.server_name = server_name
        self._files = ca, cert, key
        self._warn = Warnings("TLS")
        self._loaded = self._versions(), self._load()

    def context(self) -> ssl.SSLContext:
        """Raise ValueError if there is no context that can be used."""
        if type(self._loaded[1]) is not ssl.SSLContext:  # gevent has patched the module ssl since.
            self._loaded = self._versions(), self._load()
        elif (versions := self._versions()) != self._loaded[0]:
            try:
                self._loaded = versions, self._load()
            except ValueError as error:
                self._warn("keeping the previous certificates: %s", error)
        return self._loaded[1]

    def _versions(self) -> list[int]:
        try:
            return [os.stat(path).st_ctime_ns for path in self._files if path]
        except OSError:
            return []

    def _load(self) -> ssl.SSLContext:
        ca, cert, key = self._files
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # As in Go, the CA may be an intermediate.
        try:
            if ca:
                context.load_verify_locations(ca)
            else:
                context.load_default_certs()
        except OSError as error:
            raise ValueError(f"ca (TIERQ_CA): cannot read {ca!r} as PEM: {error}") from None
        try:
            if cert:
                context.load_cert_chain(cert, key, password="")  # Without a password, OpenSSL may prompt for one.
        except OSError as error:
            raise ValueError(f"cert (TIERQ_CERT): cannot read {cert!r} and {key!r} as a PEM pair: {error}") from None
        return context


def open_tls(addresses: list[Address], ca: str, cert: str, key: str, server_name: str) -> Tls | None:
    schemes = {address.scheme for address in addresses}
    if not (ca or cert or key or server_name or "https" in schemes):
        return None
    if "http" in schemes:
        raise ValueError(
            "addrs (TIERQ_ADDR): an address begins with http://, but another address or a setting such as ca turns "
            "TLS on: write https://, or remove the TLS settings"
        )
    return Tls(ca, cert, key, server_name)

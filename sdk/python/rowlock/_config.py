"""Addresses, credentials and proxies. Arguments take precedence over the environment variables of the command line."""

from __future__ import annotations

import ipaddress
import logging
import os
import re
import ssl
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import unquote, urlsplit

from rowlock import _text
from rowlock.errors import DeniedError, InvalidError

DEFAULT_PORT = 7302
GRPC_PORT = 7300


@dataclass(frozen=True)
class Endpoint:
    """The HTTP API of one member."""

    scheme: str
    host: str
    port: int
    prefix: str = ""
    """The path under which a reverse proxy serves the API, without a trailing slash."""

    def __str__(self) -> str:
        return f"{self.scheme}://{_bracketed(self.host)}:{self.port}{self.prefix}"

    @property
    def authority(self) -> str:
        """The value of the Host header."""
        host = _bracketed(self.host) if self.host.isascii() else self.host.encode("idna").decode()
        return host if self.port == (443 if self.scheme == "https" else 80) else f"{host}:{self.port}"

    @property
    def local(self) -> bool:
        """Whether the address is a loopback address."""
        if self.host == "localhost":
            return True
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return False


def parse_address(text: str, scheme: str) -> Endpoint:
    """Parse `host`, `host:port` or a URL, each with an optional path prefix. The gRPC port 7300 stands for the HTTP port 7302."""
    text = text.strip()
    try:
        url = urlsplit(text if "://" in text else f"{scheme}://{_bracketed(text)}")
        host = url.hostname or ""
        port = url.port
        host.encode("idna")
    except ValueError as e:
        raise InvalidError(f"invalid address {text!r}: {e}") from None
    extras = url.query or url.fragment or url.username
    if not host or " " in host or url.scheme not in ("http", "https") or extras or not re.fullmatch("[!-~]*", url.path):
        raise InvalidError(f"invalid address {text!r}: expected host, host:port or https://host:port/prefix")
    if port is None:
        port = 443 if "://" in text and url.scheme == "https" else 80 if "://" in text else DEFAULT_PORT
    return Endpoint(url.scheme, host, DEFAULT_PORT if port == GRPC_PORT else port, url.path.rstrip("/"))


def _bracketed(text: str) -> str:
    return f"[{text}]" if text.count(":") > 1 and not text.startswith("[") else text


@dataclass(frozen=True)
class Proxy:
    """A forward proxy."""

    host: str
    port: int
    headers: dict[str, str] = field(repr=False)
    """Its credentials."""

    def __str__(self) -> str:
        return f"http://{_bracketed(self.host)}:{self.port}"


def proxy_for(endpoint: Endpoint, environment: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy that HTTP_PROXY, HTTPS_PROXY and NO_PROXY select for an endpoint."""
    name = f"{endpoint.scheme.upper()}_PROXY"
    # Under CGI, HTTP_PROXY is a header of the request.
    trusted = name != "HTTP_PROXY" or "REQUEST_METHOD" not in environment
    text = ((trusted and environment.get(name)) or environment.get(name.lower(), "")).strip()
    exceptions = (environment.get("NO_PROXY") or environment.get("no_proxy", "")).lower().replace(",", " ").split()
    if not text or endpoint.local or any(_is_excepted(endpoint, pattern) for pattern in exceptions):
        return None
    try:
        url = urlsplit(text if "://" in text else f"http://{text}")
        if url.scheme == "http" and url.hostname:
            credentials = b64encode(f"{unquote(url.username or '')}:{unquote(url.password or '')}".encode()).decode()
            return Proxy(url.hostname, url.port or 80, {"Proxy-Authorization": f"Basic {credentials}"} if url.username else {})
    except ValueError:
        pass  # reported below, without the value, which may contain a password
    logging.getLogger("rowlock").warning("ignoring %s: expected http://[user:password@]host[:port]", name)
    return None


def _is_excepted(endpoint: Endpoint, pattern: str) -> bool:
    """Match one entry of NO_PROXY: `*`, a domain with its subdomains, an IP address or a CIDR range, with an optional port."""
    pattern = pattern.removesuffix(f":{endpoint.port}").strip("[]")
    try:
        return ipaddress.ip_address(endpoint.host) in ipaddress.ip_network(pattern, strict=False)
    except ValueError:
        return pattern == "*" or f".{endpoint.host}".endswith("." + pattern.lstrip("*."))


@dataclass(frozen=True)
class Advice:
    """How errors tell the user to correct the settings. A library that has settings of its own replaces these texts."""

    set_address: str = "set ROWLOCK_ADDR (ROWLOCK_URL overrides it)"
    set_port: str = "Set the HTTP port, 7302 by default, in ROWLOCK_URL"
    check_address: str = "Check the path prefix and the HTTP port, 7302 by default"
    authority_settings: str = "tls_ca or ROWLOCK_TLS_CA"
    certificate_settings: str = "tls_cert and tls_key"
    turn_on_tls: str = "name its authority in tls_ca or ROWLOCK_TLS_CA"
    turn_off_tls: str = "write http://"


SDK_ADVICE = Advice()


@dataclass(frozen=True)
class Config:
    """How to reach the servers."""

    endpoints: tuple[Endpoint, ...]
    tls_ca: str = ""
    tls_cert: str = ""
    tls_key: str = ""
    token: str = field(default="", repr=False)
    token_file: str = ""
    advice: Advice = SDK_ADVICE

    def read_token(self) -> str:
        """Return the token, or an empty string. The file is read each time, so that a rotated token takes effect at once."""
        if not self.token_file:
            return self.token
        try:
            lines = [line.strip() for line in _text.read_lines(self.token_file)]
        except (OSError, UnicodeDecodeError) as e:
            raise DeniedError(f"the token can't be read: {e}") from None
        for line in lines:
            if line and not line.startswith(("#", "sha256:")):
                return line
        raise DeniedError(f"the token can't be read: {self.token_file} has none")

    def tls(self) -> ssl.SSLContext:
        """Create the TLS context."""
        try:
            context = ssl.create_default_context(cafile=self.tls_ca or None)
            if self.tls_cert:
                context.load_cert_chain(self.tls_cert, self.tls_key)
        except (OSError, ssl.SSLError) as e:
            files = ", ".join(f for f in (self.tls_ca, self.tls_cert, self.tls_key) if f)
            raise InvalidError(f"TLS: {files} can't be used: {e}") from None
        return context


def resolve(
    addrs: str | Sequence[str] | None = None,
    *,
    token: str | None = None,
    token_file: str | None = None,
    tls_ca: str | None = None,
    tls_cert: str | None = None,
    tls_key: str | None = None,
    advice: Advice = SDK_ADVICE,
    getenv: Callable[[str, str], str] = os.environ.get,
) -> Config:
    """Fill in missing arguments from ROWLOCK_ADDR and the other variables."""
    tls_ca = getenv("ROWLOCK_TLS_CA", "") if tls_ca is None else tls_ca
    if tls_cert is None and tls_key is None:
        tls_cert = getenv("ROWLOCK_TLS_CERT", "")
        tls_key = getenv("ROWLOCK_TLS_KEY", "")
    if token is None and token_file is None:
        token_file = getenv("ROWLOCK_TOKEN_FILE", "")
        if not token_file:
            token = getenv("ROWLOCK_TOKEN", "")
    mounted = getenv("ROWLOCK_CREDENTIALS_DIR", "")
    if mounted and os.path.isdir(mounted):

        def found(name: str) -> str:
            path = os.path.join(mounted, name)
            return path if os.path.exists(path) else ""

        tls_ca = tls_ca or found("ca.crt")
        if not tls_cert and not tls_key:
            tls_cert = found("tls.crt")
            tls_key = found("tls.key")
        if not token and not token_file:
            token_file = found("token")
    if bool(tls_cert) != bool(tls_key):
        raise InvalidError(f"{advice.certificate_settings} must be set together")

    if addrs is None:
        addrs = getenv("ROWLOCK_URL", "") or getenv("ROWLOCK_ADDR", "") or "127.0.0.1"
    if isinstance(addrs, str):
        addrs = [a for a in addrs.split(",") if a.strip()]
    if not addrs:
        raise InvalidError("no address given: expected some or all members, such as ['n1.example.com', 'n2.example.com']")
    scheme = "https" if tls_ca or tls_cert else "http"
    endpoints = tuple(dict.fromkeys(parse_address(a, scheme) for a in addrs))
    config = Config(endpoints, tls_ca, tls_cert or "", tls_key or "", (token or "").strip(), token_file or "", advice)
    if config.token or config.token_file:
        for e in endpoints:
            if e.scheme == "http" and not e.local:
                raise InvalidError(f"a token may not travel unencrypted to {e}: {advice.turn_on_tls}")
    return config

"""What stands between an SDK and a server in the scenarios: nginx, a faulty network and a forward proxy. All on loopback."""

import contextlib
import os
import re
import shutil
import socket
import struct
import subprocess
import tempfile
import threading
from pathlib import Path

from processes import eventually

NGINX = os.environ.get("NGINX_BINARY") or shutil.which("nginx") or "/usr/sbin/nginx"
PROXIED_HOST = "rowlock.test"  # only the forward proxy knows this name

# What nginx returns while a fault is switched on. None is its own error page.
FAULTS = {
    200: "<html>Down for maintenance</html>",
    403: None,
    404: "404 page not found",
    408: None,
    429: "Too Many Requests",
    500: '{"status": 500, "message": "An unexpected error occurred"}',
    501: '{"code": 14, "status": "UNAVAILABLE", "reason": "unknown_outcome", "details": {"retry": "here"}}',  # as from a server
    502: None,
    503: '{"code": 503, "status": "SERVICE_UNAVAILABLE", "message": "no healthy upstream"}',
    504: "",
}


class Nginx:
    """A reverse proxy for HTTP or gRPC. `enqueue` has directives for enqueue requests, which go to `enqueue_to` if that is set."""

    def __init__(self, grpc, upstream, *, prefix="", max_body="0", certificate=None, enqueue="", enqueue_to=None):
        self.dir = Path(tempfile.mkdtemp(prefix="rowlock-nginx-"))
        # A socket that is bound but does not listen reserves the port, and nginx can still bind it.
        reservation = socket.socket()
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{reservation.getsockname()[1]}"

        def forward(to):
            rewrite = f"rewrite ^{prefix}(/.*)$ $1 break;" if prefix else ""
            return f"{rewrite} grpc_pass {to};" if grpc else f"{rewrite} proxy_pass http://{to};"

        faults = "".join(
            f"if (-f {self.dir}/{status}) {{ return {status} {'' if body is None else repr(body)}; }}\n" for status, body in FAULTS.items()
        )
        tls = f"ssl_certificate {certificate}.pem; ssl_certificate_key {certificate}.key;" if certificate else ""
        temporary = "".join(f"{kind}_temp_path {self.dir}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (self.dir / "nginx.conf").write_text(f"""
            daemon off; master_process off; pid {self.dir}/pid; error_log {self.dir}/errors;
            events {{}}
            http {{
                {temporary}
                log_format status $status; access_log {self.dir}/statuses status;
                limit_req_zone $server_port zone=one_a_minute:32k rate=1r/m; limit_req_status 429;
                server {{
                    listen {self.address} {"ssl" if certificate else ""} {"http2" if grpc else ""}; {tls}
                    client_max_body_size {max_body}; proxy_http_version 1.1; proxy_buffering off;
                    {faults}
                    location ~ ^{prefix}/(v1/tasks|.*/Enqueue)$ {{ {enqueue} {forward(enqueue_to or upstream)} }}
                    location ~ ^{prefix}/ {{ {forward(upstream)} }}
                    location / {{ return 404; }}
                }}
            }}""")
        (self.dir / "statuses").touch()
        with reservation:
            self.process = subprocess.Popen([NGINX, "-e", "stderr", "-p", self.dir, "-c", self.dir / "nginx.conf"])
            eventually("nginx listens", lambda: (self.dir / "pid").exists() or self.process.poll() is not None)
        assert self.process.poll() is None, "nginx has exited"

    def count(self, status):
        """Return how many responses have had a status."""
        return (self.dir / "statuses").read_text().split().count(str(status))

    @contextlib.contextmanager
    def failing(self, status):
        (self.dir / str(status)).touch()
        try:
            yield
        finally:
            (self.dir / str(status)).unlink()

    def close(self):
        self.process.kill()
        self.process.wait()
        shutil.rmtree(self.dir)


class Relay:
    """A TCP relay. It resets the first `resets` connections, and discards responses while `muted`."""

    def __init__(self, upstream, resets=0):
        self.upstream, self.resets, self.muted = upstream, resets, False
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._sockets = []
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self._listener.accept()[0]], daemon=True).start()

    def _serve(self, client):
        with contextlib.suppress(OSError), client:
            if self.resets > 0:
                self.resets -= 1
                client.recv(1)
                if self.resets % 2:  # alternates between RST and FIN
                    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                return
            with self._dial(client) as server:
                self._sockets += [client, server]
                threading.Thread(target=self._copy, args=[client, server, False], daemon=True).start()
                self._copy(server, client, True)

    def _dial(self, client):
        return socket.create_connection(("127.0.0.1", int(self.upstream.rpartition(":")[2])))

    def _copy(self, source, target, is_response):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if not (is_response and self.muted):
                    target.sendall(data)
            if not self.muted:
                target.shutdown(socket.SHUT_WR)

    def cut(self):
        """Break all connections."""
        sockets, self._sockets = self._sockets, []
        for s in sockets:
            with contextlib.suppress(OSError):
                s.shutdown(socket.SHUT_RDWR)

    def close(self):
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.cut()


class ForwardProxy(Relay):
    """A proxy that requires a password, and connects only PROXIED_HOST, to `upstream`."""

    def __init__(self):
        super().__init__(None)
        self.url = f"http://ada:secret@{self.address}"

    def _dial(self, client):
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            if not (byte := client.recv(1)):
                raise ConnectionError
            head += byte
        routed = re.match(rf"(CONNECT |\w+ http://){PROXIED_HOST}:", head.decode())
        if not routed or b"Basic YWRhOnNlY3JldA==" not in head:
            client.sendall(b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n")
            raise ConnectionError
        server = super()._dial(client)
        if head.startswith(b"CONNECT"):
            client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        else:
            server.sendall(head)
        return server

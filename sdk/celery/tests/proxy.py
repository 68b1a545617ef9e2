"""An HTTP proxy in front of a server, which can lose chosen requests or their responses."""

import http.client
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Proxy(ThreadingHTTPServer):
    """`loses_request` and `loses_response` get the path and the body of each request."""

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), Handler)
        self.target = target
        self.address = f"127.0.0.1:{self.server_port}"
        self.requests = []
        self.responses = []
        self.loses_request = lambda path, body: False
        self.loses_response = lambda path, body: False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()

    def handle_error(self, request, client_address):
        pass  # the tests kill its clients


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def forward(self):
        proxy = self.server
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        proxy.requests.append((self.path, body))
        self.close_connection = True
        if proxy.loses_request(self.path, body):
            return
        connection = http.client.HTTPConnection(proxy.target)
        try:
            connection.request(self.command, self.path, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            data = response.read()
        finally:
            connection.close()
        if proxy.loses_response(self.path, body):
            return
        proxy.responses.append((self.path, data))
        self.close_connection = False
        self.send_response_only(response.status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_GET = do_POST = forward  # noqa: N815

"""The agent that is a web server behind routes. Its argument is its address."""

import json
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from orders import Order, arrivals, encode, obey


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # keeps the connection
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        value = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        body = b""
        if self.path.startswith("/echo"):
            body = encode(value)
        else:
            arrivals.add(value)
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 1024  # the sidecar forwards abcasts in parallel


class Agent:
    def __init__(self, address: str) -> None:
        self.address = address

    def serve(self, _order: Order, _: int) -> None:
        """Start the server. The sidecar's configuration has the methods."""
        host, port = self.address.split(":")
        server = Server((host, int(port)), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    register = serve


if __name__ == "__main__":
    obey(Agent(sys.argv[1]))

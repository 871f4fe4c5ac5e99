"""The agent that calls through the gateway. Its argument is the gateway's address."""

import sys
from http.client import HTTPConnection

from orders import Order, obey
from with_http import TIMEOUT, expect_replies, post


class Agent:
    def __init__(self, address: str) -> None:
        self.gateway = HTTPConnection(address)

    def multicall(self, order: Order, _: int) -> None:
        result = post(self.gateway, f"/all/{order.name}?starling-timeout={TIMEOUT}", order.value)
        expect_replies(result, order.items)


if __name__ == "__main__":
    obey(Agent(sys.argv[1]))

"""Places an order, as the web application of the shop does."""

from holdfast_client import HoldfastError
from holdfast_client.client import Client

from shop import port_of


def place(order):
    """Returns the state of the order. After a ConnectionError, call it again: an id starts only one saga."""
    try:
        with Client("127.0.0.1", port_of("orders")) as holdfast:
            holdfast.start_saga("place-order", order, id=order["id"])
            return holdfast.read_saga(order["id"], wait_timeout_ms=60_000).state
    except HoldfastError as error:
        if error.code == "SERVER_UNAVAILABLE":
            raise ConnectionError(error.message) from error
        raise

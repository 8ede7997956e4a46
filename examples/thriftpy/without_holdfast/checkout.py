from shop import idl

from .rpc import call


def place(order: idl.Order) -> str:
    return call("orders", "place", order)

from shop import idl

from .rpc import call


def place(order):
    return call("orders", "place", idl.Order(**order))

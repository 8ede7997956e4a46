"""The stock service: a step of the saga, and the service's own Thrift methods on the same port."""

from holdfast_client import HoldfastError, Participant, StepRefusedError, update_versioned
from holdfast_client.thrift import ParticipantHandler, Step, make_server

from shop import idl, open_pool, port_of, stock


def reserve(cursor, order, context):
    if not stock.reserve(cursor, order):
        raise StepRefusedError("sold_out")


def release(cursor, order, context):
    stock.release(cursor, order)


STEPS = {"reserve": Step(do=reserve, compensate=release)}


class Catalog:
    def __init__(self, pool):
        self._pool = pool

    def getPrice(self, item):
        with self._pool.connection() as db:
            return stock.read_price(db, item)

    def setPrice(self, item, price):
        """Saves the price only if the row still has the version that the editor has read."""
        try:
            with self._pool.connection() as db:
                update_versioned(db, "prices", {"item": item}, price.version, {"cents": price.cents})
        except HoldfastError as error:
            if error.code == "VERSION_CONFLICT":
                raise idl.PriceChanged(error.message) from error
            raise


if __name__ == "__main__":
    with open_pool("stock") as pool:
        steps = ParticipantHandler(Participant("stock"), pool.connection, STEPS)
        make_server(steps, port=port_of("stock"), service=idl.Catalog, handler=Catalog(pool)).serve()

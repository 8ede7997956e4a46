"""Reservations, prices, and the purchases that refill the stock every night."""

from collections.abc import Callable
from contextlib import AbstractContextManager

from . import Db, idl

FULL_STOCK = 1_000

type Quantities = list[tuple[str, int]]


class Handler:
    """The Thrift handler of the stock service. Each `with connect()` block is one transaction."""

    def __init__(self, connect: Callable[[], AbstractContextManager[Db]]) -> None:
        self.connect = connect

    def reserve(self, order: idl.Order) -> idl.Reservation:
        with self.connect() as db:
            return reserve(db, order)

    def release(self, reservation: idl.Reservation) -> None:
        with self.connect() as db:
            release(db, reservation)

    def getPrice(self, item: str) -> idl.Price:
        with self.connect() as db:
            [row] = db.execute("select cents, version from prices where item = %s", [item])
        return idl.Price(*row)


def reserve(db: Db, order: idl.Order) -> idl.Reservation:
    taken = db.execute(
        "update items set available = available - 1 where name = %s and available > 0", [order.item]
    )
    if taken.rowcount == 0:
        raise idl.SoldOut(order.item)
    db.execute("insert into reservations values (%s, %s)", [order.id, order.item])
    return idl.Reservation(order.id, order.item)


def release(db: Db, reservation: idl.Reservation) -> None:
    db.execute("update items set available = available + 1 where name = %s", [reservation.item])
    db.execute("delete from reservations where order_id = %s", [reservation.order_id])


def read_levels(db: Db) -> Quantities:
    """Returns each item with the quantity that is available or already purchased."""
    return db.execute(
        "select name, available + (select coalesce(sum(quantity), 0) from purchases where item = name)"
        " from items"
    ).fetchall()


def plan_purchases(levels: Quantities) -> Quantities:
    """Decides what to buy. A real shop needs minutes for this, so it runs outside a transaction."""
    return [(item, FULL_STOCK - level) for item, level in levels if level < FULL_STOCK]


def purchase(db: Db, plan: Quantities) -> None:
    db.cursor().executemany("insert into purchases values (%s, %s)", plan)

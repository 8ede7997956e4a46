"""Reservations, prices, and the purchases that refill the stock every night."""

from . import idl

FULL_STOCK = 1_000


def reserve(db, order):
    """Returns False if the item is sold out."""
    taken = db.execute(
        "update items set available = available - 1 where name = %(item)s and available > 0", order
    )
    if taken.rowcount == 0:
        return False
    db.execute("insert into reservations values (%(id)s, %(item)s)", order)
    return True


def release(db, order):
    db.execute("update items set available = available + 1 where name = %(item)s", order)
    db.execute("delete from reservations where order_id = %(id)s", order)


def read_price(db, item):
    return idl.Price(*db.execute("select cents, version from prices where item = %s", [item]).fetchone())


def read_levels(db):
    """Returns each item with the quantity that is available or already purchased."""
    return db.execute(
        "select name, available + (select coalesce(sum(quantity), 0) from purchases where item = name)"
        " from items"
    ).fetchall()


def plan_purchases(levels):
    """Decides what to buy. A real shop needs minutes for this, so it runs outside a transaction."""
    return [(item, FULL_STOCK - level) for item, level in levels if level < FULL_STOCK]


def purchase(db, plan):
    db.cursor().executemany("insert into purchases values (%s, %s)", plan)

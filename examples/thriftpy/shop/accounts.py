"""Payments. A transfer first reserves the customer's money, and later pays the shop or refunds it."""

from . import Db, idl


def hold(db: Db, order: idl.Order) -> None:
    debited = db.execute(
        "update accounts set cents = cents - %(cents)s where name = %(customer)s and cents >= %(cents)s",
        vars(order),
    )
    if debited.rowcount == 0:
        raise idl.NoMoney(order.cents)
    db.execute("insert into transfers values (%(id)s, %(cents)s, 'held')", vars(order))


def settle(db: Db, order: idl.Order) -> None:
    db.execute("update accounts set cents = cents + %(cents)s where name = 'shop'", vars(order))
    db.execute("update transfers set state = 'settled' where order_id = %(id)s", vars(order))


def refund(db: Db, order: idl.Order) -> None:
    db.execute("update accounts set cents = cents + %(cents)s where name = %(customer)s", vars(order))
    db.execute("delete from transfers where order_id = %(id)s", vars(order))

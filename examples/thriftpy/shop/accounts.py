"""Payments. A transfer first reserves the customer's money, and later pays the shop or refunds it."""


def hold(db, order):
    """Returns False if the customer does not have enough money."""
    debited = db.execute(
        "update accounts set cents = cents - %(cents)s where name = %(customer)s and cents >= %(cents)s",
        order,
    )
    if debited.rowcount == 0:
        return False
    db.execute("insert into transfers values (%(id)s, %(cents)s, 'held')", order)
    return True


def settle(db, order):
    db.execute("update accounts set cents = cents + %(cents)s where name = 'shop'", order)
    db.execute("update transfers set state = 'settled' where order_id = %(id)s", order)


def refund(db, order):
    db.execute("update accounts set cents = cents + %(cents)s where name = %(customer)s", order)
    db.execute("delete from transfers where order_id = %(id)s", order)

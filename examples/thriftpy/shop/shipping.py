CITIES = {"Lisbon", "Oslo", "Prague"}


def ship(db, order):
    """Returns False if the shop does not deliver to the city."""
    if order["city"] not in CITIES:
        return False
    db.execute("insert into shipments values (%(id)s, %(city)s)", order)
    return True


def recall(db, order):
    db.execute("delete from shipments where order_id = %(id)s", order)

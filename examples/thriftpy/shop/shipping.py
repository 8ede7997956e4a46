from . import Db, idl

CITIES = {"Lisbon", "Oslo", "Prague"}


def ship(db: Db, order: idl.Order) -> None:
    if order.city not in CITIES:
        raise idl.NoRoute(order.city)
    db.execute("insert into shipments values (%(id)s, %(city)s)", vars(order))


def recall(db: Db, order: idl.Order) -> None:
    db.execute("delete from shipments where order_id = %(id)s", vars(order))

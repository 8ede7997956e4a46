"""Compares the business tables with the responses that customers received. Does not use Holdfast."""

from collections import Counter
from typing import Any

from shop.stock import FULL_STOCK

from .day import BALANCES, ITEMS, PRICE, RAISES
from .system import execute


def audit(orders: list[dict[str, Any]]) -> dict[str, int]:
    """Returns a number for each kind of inconsistency. All numbers are 0 if the shop is consistent."""
    reserved = count("stock", "select order_id from reservations")
    paid = count("accounts", "select order_id from transfers where state = 'settled'")
    held = count("accounts", "select order_id from transfers where state = 'held'")
    shipped = count("shipping", "select order_id from shipments")
    balances = dict(execute("accounts", "select name, cents from accounts"))
    available = dict(execute("stock", "select name, available from items"))
    purchased = dict(execute("stock", "select item, sum(quantity) from purchases group by item"))
    [(price,)] = execute("stock", "select cents from prices")

    right_balances, right_stock = dict(BALANCES), dict(ITEMS)
    wrong_rows = 0
    for order in orders:
        sold = int(order["answer"] == "completed")
        wrong_rows += [rows[order["id"]] for rows in (reserved, paid, shipped, held)] != [sold, sold, sold, 0]
        right_balances[order["customer"]] -= sold * order["cents"]
        right_balances["shop"] += sold * order["cents"]
        right_stock[order["item"]] -= sold
    needed = {item: FULL_STOCK - quantity for item, quantity in available.items()}

    return {
        "orders unfinished or ended wrongly": sum(order["answer"] != order["expected"] for order in orders),
        "orders with missing or extra rows": wrong_rows,
        "shipments without payment": sum((shipped - paid).values()),
        "error in the balances, in cents": distance(balances, right_balances),
        "error in the stock, in items": distance(available, right_stock),
        "error in the price, in cents": abs(PRICE + sum(RAISES.values()) - price),
        "error in the purchases, in items": distance(purchased, needed),
    }


def count(service: str, text: str) -> Counter[str]:
    return Counter(order_id for (order_id,) in execute(service, text))


def distance(actual: dict[str, int], right: dict[str, int]) -> int:
    return sum(abs(actual.get(name, 0) - value) for name, value in right.items())

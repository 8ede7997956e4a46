"""One day in the shop, the same for both versions: orders, two edits of a price, and the nightly job."""

import os
import signal
import subprocess
import sys
from functools import partial
from importlib import import_module
from multiprocessing.pool import ThreadPool
from typing import Any

from shop import idl
from without_holdfast.rpc import call

from .kills import Kill, killing
from .system import WAIT_SECONDS, System, execute, wait_for

BALANCES = {"shop": 0, "ada": 1_000_000, "bo": 1_000_000, "cy": 0}
ITEMS = {"lamp": 1_000, "desk": 1_000, "piano": 0}
PRICE = 2_000
RAISES = {"Ann": 100, "Ben": 50}

# These orders run concurrently during each kill.
ORDERS = [
    ("ada", "lamp", "Oslo", "completed"),
    ("ada", "desk", "Prague", "completed"),
    ("bo", "lamp", "Lisbon", "completed"),
    ("bo", "desk", "Oslo", "completed"),
    ("bo", "lamp", "Prague", "completed"),
    ("ada", "piano", "Oslo", "failed"),
    ("cy", "lamp", "Oslo", "failed"),
    ("bo", "desk", "Atlantis", "failed"),
]


def open_shop() -> None:
    for row in BALANCES.items():
        execute("accounts", "insert into accounts values (%s, %s)", row)
    for row in ITEMS.items():
        execute("stock", "insert into items values (%s, %s)", row)
    execute("stock", "insert into prices values ('lamp', %s)", [PRICE])


def place_orders(system: System, kills: list[Kill]) -> list[dict[str, Any]]:
    """Returns the orders, each with its `expected` state and the `answer` that the customer received."""
    place = import_module(f"{system.version}.checkout").place

    def buy(number: int, row: tuple[str, str, str, str]) -> dict[str, Any]:
        customer, item, city, expected = row
        order = idl.Order(f"order-{number}", customer, item, PRICE, city)
        return {**vars(order), "expected": expected, "answer": wait_for(order.id, partial(place, order))}

    placed = []
    with ThreadPool(len(ORDERS)) as customers:
        for kill in kills:
            with killing(system, kill):
                buying = customers.starmap_async(buy, enumerate(ORDERS, len(placed) + 1))
            placed += buying.get()
    return placed


def edit_price() -> None:
    """Both editors read the price before either saves. They use a plain thriftpy2 client."""
    read = partial(call, "stock", "getPrice", "lamp")

    def save(editor: str, seen: idl.Price) -> None:
        cents = seen.cents + RAISES[editor]
        call("stock", "setPrice", "lamp", idl.Price(cents, seen.version))
        print(f"  {editor} raises the price from {seen.cents} to {cents}")

    for editor, seen in [(editor, read()) for editor in RAISES]:
        try:
            save(editor, seen)
        except idl.PriceChanged as conflict:
            print(f"  {editor} sees a conflict and reloads: {conflict.message}")
            save(editor, read())


def run_nightly_job(system: System) -> None:
    job = f"{system.version}.nightly"
    first = system.spawn([sys.executable, "-m", "demo.paused", job])
    status = wait_for("the first leader", lambda: os.waitpid(first.pid, os.WUNTRACED | os.WNOHANG)[1])
    if not os.WIFSTOPPED(status):
        raise RuntimeError("the first leader has exited")
    print("  host 1 leads the nightly job, and is paused until its lease expires")
    print(f"  host 2 takes over: {output_of(system.spawn([sys.executable, '-m', job]))}")
    first.send_signal(signal.SIGCONT)
    print(f"  host 1 continues: {output_of(first)}")


def output_of(process: subprocess.Popen[str]) -> str:
    output, _ = process.communicate(timeout=WAIT_SECONDS)
    if process.returncode != 0:
        raise subprocess.CalledProcessError(process.returncode, process.args)
    return output.strip()

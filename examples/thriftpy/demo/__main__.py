"""Runs both versions and prints their audits. main.ts prepares the environment."""

import signal
import sys
from contextlib import ExitStack

from . import day
from .audit import audit
from .kills import KILLS, Kill
from .system import System


def main() -> None:
    kills = KILLS[:4] if "--short" in sys.argv else KILLS
    print("Without Holdfast")
    before = run("without_holdfast", kills)
    print("\nWith Holdfast")
    after = run("with_holdfast", kills)

    title = f"Audit of {len(kills) * len(day.ORDERS)} orders"
    print(f"\n{title:38}{'without':>9}{'with Holdfast':>15}")
    for damage in after:
        print(f"  {damage:36}{before[damage]:9}{after[damage]:15}")
    if any(after.values()):
        sys.exit("the version with Holdfast is inconsistent")
    if not all(before.values()):
        sys.exit("the run is inconclusive: a check found no damage even without Holdfast")
    print("\nRead next: examples/thriftpy/with_holdfast/checkout.py")


def run(version: str, kills: list[Kill]) -> dict[str, int]:
    with ExitStack() as cleanup:
        system = System(version, cleanup)
        system.start()
        day.open_shop()
        orders = day.place_orders(system, kills)
        day.edit_price()
        day.run_nightly_job(system)
    return audit(orders)


def interrupt(number: int, frame: object) -> None:
    """Exits so that the cleanup code runs. Ignores a repeated signal, which would interrupt the cleanup."""
    signal.signal(number, signal.SIG_IGN)
    sys.exit(128 + number)


signal.signal(signal.SIGINT, interrupt)
signal.signal(signal.SIGTERM, interrupt)
main()

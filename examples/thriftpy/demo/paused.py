"""Runs a nightly job and pauses it between its read and its write, like a suspended virtual machine."""

import runpy
import signal
import sys

from shop import stock

plan_purchases = stock.plan_purchases


def pause_then_plan(levels: stock.Quantities) -> stock.Quantities:
    signal.raise_signal(signal.SIGSTOP)
    return plan_purchases(levels)


stock.plan_purchases = pause_then_plan
runpy.run_module(sys.argv[1], run_name="__main__")

"""Decides which threads belong to a request that is repeated in a fork of its test.

A thread that runs the application's code may still write after the response, so the fork waits for it without
a limit. A shorter wait would hide the races of those writes. Libraries such as OpenTelemetry and Sentry have
daemon threads that never end. The fork does not wait for those, and the report says so.

A thread is *lost* if it ran in the test before the fork. A fork has only the thread that has called
`os.fork`.
"""

import functools
import sys
import threading
import traceback
import types

from holdfast_hunt_base import is_own, wrap

# The name prefixes of thread pools. Their threads never end, but are idle once the request has its results,
# so the fork does not wait for them.
POOLS = ("AnyIO", "asyncio", "ThreadPool")
POLL_SECONDS = 0.005
# The request may just have queued an application function on a library's thread. Wait this many polls for the
# function to start, before ignoring the thread.
GRACE_POLLS = 12

# The libraries that have a daemon thread for which this fork has not waited.
skipped_libraries = set()


def await_threads(report_wait):
    """Waits until only pools and the daemon threads of libraries are left.

    `report_wait` gets the name of each thread that takes long.
    """
    polls, reported = 0, None
    while True:
        others = [one for one in threading.enumerate() if one is not threading.current_thread()]
        others = [one for one in others if not one.name.startswith(POOLS)]
        needed = [one for one in others if not is_daemon_of_library(one)]
        if not others or (not needed and polls >= GRACE_POLLS):
            return skipped_libraries.update(map(library_of, others))
        if polls >= GRACE_POLLS and needed[0] is not reported:
            reported = needed[0]
            report_wait(reported.name)
        polls += 1
        threading.Event().wait(POLL_SECONDS)  # A test may have replaced `time.sleep`.


def waiting_threads():
    """Call this before the fork. Returns a dict with an item for each thread that is in `Condition.wait`.

    The key is the lock on which the thread waits. The value is the name of a library if the thread is that
    library's daemon, and None otherwise.
    """
    threads = {one.ident: one for one in threading.enumerate()}
    return {
        frame.f_locals.get("waiter"): library_of(threads[ident])
        if ident in threads and is_daemon_of_library(threads[ident])
        else None
        for ident, frame in sys._current_frames().items()
        if frame.f_code is threading.Condition.wait.__code__
    }


def watch_lost_threads(waiting, give_up):
    """Calls `give_up` if the request hands application work to a thread that did not survive the fork.

    That work would never be done. `waiting` is the result of `waiting_threads`.
    """
    from concurrent.futures import ThreadPoolExecutor

    def notify(original, self, *args, **kwargs):
        for lock in [one for one in self._waiters if one in waiting]:
            # The usual caller of `notify` is `Queue.put`, whose argument `item` is the work.
            item = sys._getframe(2).f_locals.get("item")
            if waiting[lock] is None or has_own_function([item, *getattr(item, "__dict__", {}).values()]):
                give_up()
            skipped_libraries.add(waiting[lock])
            # The waiting thread did not survive the fork. Remove its lock, so that the notification goes to
            # any new thread that the library starts.
            self._waiters.remove(lock)
        return original(self, *args, **kwargs)

    def submit(original, self, *args, **kwargs):
        if not all(one.is_alive() for one in self._threads):
            give_up()
        return original(self, *args, **kwargs)

    wrap(threading.Condition, "notify", notify)
    wrap(ThreadPoolExecutor, "submit", submit)


def is_daemon_of_library(thread):
    """True for a daemon thread that is not running application code, and holds no application callback."""
    innermost = sys._current_frames().get(thread.ident)
    frames = [frame for frame, _ in traceback.walk_stack(innermost)] if innermost else []
    if not thread.daemon or any(is_own(frame.f_code.co_filename) for frame in frames):
        return False
    # Ignore the local variables of an idle worker, because they may still refer to the task that it finished
    # last.
    is_idle = any(frame.f_globals.get("__name__") == "queue" and frame.f_code.co_name == "get" for frame in frames)
    variables = [] if is_idle else [value for frame in frames for value in list(frame.f_locals.values())]
    # Check the thread's attributes too. They hold the target of a thread that has just started, and the
    # function of a `threading.Timer`.
    return not has_own_function([type(thread).run, *vars(thread).values(), *variables])


def has_own_function(values):
    """True if a value is a function of the application, or a method, partial or tuple with such a function.
    """

    def is_own_function(value):
        kind = type(value)  # `isinstance` would evaluate the lazy objects of Django and Flask.
        if kind is types.FunctionType:
            return is_own(value.__code__.co_filename) or has_own_function([vars(value).get("__wrapped__")])
        if kind is types.MethodType:
            return is_own_function(value.__func__)
        if kind is functools.partial:
            return has_own_function([value.func, value.args])
        return kind is tuple and has_own_function(value)

    return any(map(is_own_function, values))


def library_of(thread):
    module = getattr(getattr(thread, "_target", None), "__module__", None) or type(thread).__module__
    return module.partition(".")[0]

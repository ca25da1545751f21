"""A program that retries in the background after three seconds, and a test that waits for one."""

import threading
import time

from test_store import call


def test_is_impatient():
    done = threading.Event()

    def write():
        while not done.is_set():
            try:
                call("put", key="Yw==")
                done.set()
            except OSError:
                time.sleep(3)

    threading.Thread(target=write, daemon=True).start()
    assert done.wait(1)

"""Usage: once.py URL TTL WAIT WORK [LABEL]. Holds the lock "pay" for WORK seconds.

Prints LABEL under the lock, or else the outcome.
"""
import os
import signal
import sys
from lockctl_http import Client, LockError

signal.signal(signal.SIGINT, signal.default_int_handler)  # it is ignored if the tests run in the background
url, (ttl, wait, work), label = sys.argv[1], map(float, sys.argv[2:5]), "".join(sys.argv[5:]) or None
try:
    with Client(url, token=os.environ["LOCKCTL_CONSOLE_TOKEN"]).lock("pay", ttl=ttl, wait=wait, label=label) as hold:
        if label:
            print(label, flush=True)
        hold.lost.wait(work)
    if not label:
        print("done")
except LockError as error:
    print(error.code, "|".join(v or "" for v in (error.reason, error.by, error.why)), error)

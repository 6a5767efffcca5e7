"""Holds a lock until it is lost, and prints what happens."""
import os, sys
from lockctl_http import Client, LockError

try:
    with Client(sys.argv[1], token=os.environ["LOCKCTL_CONSOLE_TOKEN"]).lock(sys.argv[2], ttl=6) as hold:
        print("held", flush=True)
        hold.lost.wait()
        print("signaled", flush=True)
except LockError as error:
    print(error.code, error, flush=True)

"""Holds the lock "pay" again and again. Prints each hold's token, and the first and last time at which it was valid, in ms."""
import os, random, sys, time
from lockctl_http import Client, LockError

locks = Client(sys.argv[1], token=os.environ["LOCKCTL_CONSOLE_TOKEN"])
random.seed(1)
while True:
    try:
        with locks.lock("pay", ttl=2, wait=30) as hold:
            first = last = time.time_ns() // 10**6
            hold.check()
            end = first + (2200 if random.random() < 0.1 else 20)
            try:
                while last < end:
                    time.sleep(0.005)
                    now = time.time_ns() // 10**6
                    hold.check()
                    last = now
            finally:
                print(hold.token, first, last, flush=True)
    except LockError as error:
        if error.code not in ("held", "lost", "unavailable"):
            raise

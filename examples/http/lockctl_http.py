"""A client for lockctl's lock API. Copy this file into your project; it needs only Python 3.9 or later."""

from __future__ import annotations

import contextlib
import http.client
import json
import logging
import random
import socket
import ssl
import threading
import time
import urllib.parse
import uuid
from typing import Any, ContextManager, Iterator

_RETRY_FOR = 15.0  # seconds for which acquire and release retry through an outage, in addition to any wait
_MIN_WAIT, _MAX_WAIT = 0.1, 3600.0  # of one request; with 0, an older server would not wait
_TIMEOUT = 4  # seconds until a silent request is retried, so that a queue entry survives two of them
_LAPSE = 12  # seconds for which the server keeps a queue entry, at most, between requests

# These distinguish the API's responses from a proxy's.
_RESULTS = {"acquire": "valid_for", "renew": "valid_for", "release": "released", "take": "remaining"}
_CODES = "held waiting frozen lost denied invalid not-found rate-limited too-many-waiters unavailable".split()


class LockError(Exception):
    """A failed request. code is "held", "frozen", "lost", "denied", "invalid", "unavailable" or another code of the API.

    For "lost", reason is "expired", "released" or "broken", and by and why say who did that and why. Each is None if unknown.
    """

    def __init__(self, code: str, detail: str, retry_after: float | None = None, problem: dict[str, Any] | None = None) -> None:
        super().__init__(detail)
        self.code = code
        self.retry_after = retry_after
        self._problem = problem or {}
        self.reason: str | None = self._problem.get("reason")
        self.by: str | None = self._problem.get("by")
        self.why: str | None = self._problem.get("why")

    def __reduce__(self) -> tuple[Any, ...]:  # multiprocessing hangs on an exception that it cannot unpickle
        return LockError, (self.code, str(self), self.retry_after, self._problem)

    @property
    def temporary(self) -> bool:
        return self.code in ("unavailable", "too-many-waiters")


class _Deadline:
    """A time on both clocks, because the monotonic clock stops while the machine is suspended."""

    def __init__(self, seconds: float = 0) -> None:
        self.monotonic, self.wall = time.monotonic() + seconds, time.time() + seconds

    def add(self, seconds: float) -> _Deadline:
        self.monotonic, self.wall = self.monotonic + seconds, self.wall + seconds
        return self

    def left(self) -> float:
        return min(self.monotonic - time.monotonic(), self.wall - time.time())


class Hold:
    """A held lock. token is its fencing token. The event lost is set when the work must stop."""

    def __init__(self, response: dict[str, Any], sent: _Deadline, ttl: float) -> None:
        self.name: str = response["name"]
        self.key: str = response["key"]
        self.token = int(response["token"])
        self.lost = threading.Event()
        self._ttl, self._ended = ttl, threading.Event()
        self._loss: tuple[str, dict[str, Any]] | None = None
        self._extend(response, sent)

    def check(self) -> None:
        """Raises LockError if the lock is lost. Unlike lost, it is reliable right after the process was paused."""
        if self._deadline.left() <= 0:
            self._lose("it was not renewed in time" + self._last_error, {})
        if self._loss:
            raise LockError("lost", f"Lock {self.name!r} was lost: {self._loss[0]}", None, self._loss[1])

    def _extend(self, response: dict[str, Any], sent: _Deadline) -> None:
        self._deadline = sent.add(response["valid_for"] - self._ttl / 8)  # leaves time to stop the work
        self._last_error = ""

    def _lose(self, detail: str, problem: dict[str, Any]) -> None:
        self._loss = self._loss or (detail, problem)
        self.lost.set()
        self._ended.set()

    def _watch(self) -> None:  # on its own thread, so that a stuck renewal cannot delay the signal
        with contextlib.suppress(LockError):
            while not self._ended.wait(min(self._deadline.left(), self._ttl / 16)):
                self.check()


class _Block:
    """A context manager that is no decorator. That would release the lock before a coroutine or a generator has run."""

    def __init__(self, manager: ContextManager[Hold]) -> None:
        self._manager = manager

    def __enter__(self) -> Hold:
        return self._manager.__enter__()

    def __exit__(self, *exception: Any) -> bool | None:
        return self._manager.__exit__(*exception)


class Client:
    """url is the console's, with any base path. backend is needed only if the console has several. Thread-safe."""

    def __init__(self, url: str = "http://127.0.0.1:8700", token: str | None = None, backend: str | None = None) -> None:
        self._url, self._backend = urllib.parse.urlsplit(url), backend
        if self._url.scheme not in ("http", "https"):
            raise ValueError("The URL must start with http:// or https://.")
        self._headers = {"Content-Type": "application/json"}
        self._reached = False  # whether the API has ever responded, which proves the URL right
        if token:
            self._headers["Authorization"] = "Bearer " + token.strip()

    def lock(self, name: str, ttl: float = 30, wait: float = 0, label: str | None = None) -> ContextManager[Hold]:
        """Holds a lock for the with block, after waiting up to wait seconds. It expires ttl seconds after a crash.

        Raises LockError if the lock was not acquired, and when the block ends if it was lost.
        """
        for field, value in ("ttl", ttl), ("wait", wait):
            if isinstance(value, bool) or not isinstance(value, (int, float)) or not value >= 0:
                raise TypeError(f"{field} must be a number of seconds, not {value!r}.")
        return _Block(self._hold(name, ttl, wait, label))

    @contextlib.contextmanager
    def _hold(self, name: str, ttl: float, wait: float, label: str | None) -> Iterator[Hold]:
        hold = self._acquire({"name": name, "ttl": f"{ttl:f}s", "label": label, "host": socket.gethostname()}, ttl, wait)
        threading.Thread(target=hold._watch, daemon=True).start()
        threading.Thread(target=self._renew, args=(hold,), daemon=True).start()
        try:
            yield hold
            hold.check()
        finally:
            hold._ended.set()
            was_held = self._release(hold)
        if not was_held:
            raise LockError("lost", f"Lock {name!r} was lost: it had ended before the release")

    def take(self, name: str, key: str | None = None, tokens: int = 1) -> float:
        """Takes tokens from a rate limit. Returns 0 if it got them, and otherwise the seconds to wait before a retry."""
        try:
            self._post("take", {"name": name, "key": key, "tokens": tokens}, _RETRY_FOR)
        except LockError as error:
            if error.retry_after is None:
                raise
            return error.retry_after
        return 0

    def _acquire(self, request: dict[str, Any], ttl: float, wait: float) -> Hold:
        request["id"] = str(uuid.uuid4())  # a retry resumes the wait, or gets the hold whose response was lost
        start = time.monotonic()
        try:
            return self._wait(request, ttl, wait)
        except BaseException as error:
            waited = time.monotonic() - start
            if not isinstance(error, LockError) or error.code not in ("held", "frozen", "lost", "denied"):
                with contextlib.suppress(LockError):  # the queue entry then lapses
                    self._post("release", {"name": request["name"], "id": request["id"]}, 1)
            if isinstance(error, LockError) and wait and waited > error._problem.get("waited", 0) + 1:
                error.args = (f"{error} (waited {waited:.1f}s in total)",)  # the server saw only a part
            raise

    def _wait(self, request: dict[str, Any], ttl: float, wait: float) -> Hold:
        end, lapses = time.monotonic() + wait, time.monotonic() + _LAPSE
        queued = old_server = False
        while True:
            sent, left = _Deadline(), end - time.monotonic()
            part = min(max(left, _MIN_WAIT), _MAX_WAIT) if wait else 0
            fields: dict[str, Any] = {**request, "wait": f"{part:.2f}s"}
            timeout = _TIMEOUT if time.monotonic() < lapses else _RETRY_FOR
            if old_server:  # it has no polls; the next request may reach a newer replica
                timeout, old_server = part + _RETRY_FOR, False
            elif wait:
                fields["poll"] = True
            try:
                hold = Hold(self._post("acquire", fields, timeout), sent, ttl)
                if hold._deadline.left() > ttl / 2:
                    return hold
                raise LockError("unavailable", "The responses are too slow for this TTL.")  # the retry renews the hold
            except LockError as error:
                if error.code == "waiting":
                    queued, lapses = True, time.monotonic() + _LAPSE
                    continue
                if error._problem.get("field") == "poll":
                    old_server = not queued or time.monotonic() > lapses  # only a newer replica can resume the wait
                elif error.code in ("held", "frozen") and left > _MAX_WAIT:
                    pass
                elif not error.temporary or time.monotonic() > end + _RETRY_FOR:
                    raise
            if not old_server:
                time.sleep(random.uniform(0.05, 0.5))

    def _renew(self, hold: Hold) -> None:
        ttl = hold._ttl
        while not hold._ended.wait(max(hold._deadline.left() - ttl * 5 / 8, min(ttl / 20, 1))):
            sent = _Deadline()
            try:
                response = self._post("renew", {"key": hold.key, "ttl": f"{ttl:f}s"}, min(ttl / 4, _RETRY_FOR))
                hold.check()  # a late success must not undo a loss
                hold._extend(response, sent)
            except LockError as error:
                if error.code == "lost":
                    hold._lose(str(error), error._problem)
                else:  # the hold is valid until its deadline
                    hold._last_error = f". The last renewal failed: {error}"

    def _release(self, hold: Hold) -> bool:
        """Returns False if the hold is known to have ended earlier."""
        end, retried = time.monotonic() + min(hold._ttl, _RETRY_FOR), False
        while True:
            try:
                return self._post("release", {"key": hold.key}, _TIMEOUT)["released"] or retried
            except LockError as error:
                if not error.temporary or time.monotonic() > end:
                    logging.getLogger(__name__).warning("Lock %r may stay held until it expires: %s", hold.name, error)
                    return True
            retried = True
            time.sleep(random.uniform(0.05, 0.5))

    def _post(self, operation: str, fields: dict[str, Any], timeout: float) -> dict[str, Any]:
        connect: type[http.client.HTTPConnection]
        connect = http.client.HTTPSConnection if self._url.scheme == "https" else http.client.HTTPConnection
        path, body = f"{self._url.path.rstrip('/')}/api/v1/{operation}", json.dumps({**fields, "backend": self._backend})
        try:
            with contextlib.closing(connect(self._url.netloc, timeout=timeout)) as connection:
                connection.request("POST", path, body.encode(), self._headers)
                response = connection.getresponse()
                status, kind, data = response.status, response.headers.get_content_type(), response.read()
        except ssl.SSLCertVerificationError as error:
            raise self._foreign("invalid", f"The certificate of {self._url.netloc} is not trusted: {error}") from error
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise LockError("unavailable", f"No response from {self._url.netloc}: {error}") from error
        result: dict[str, Any] = {}
        with contextlib.suppress(ValueError, TypeError):
            result = {**json.loads(data)}
        if status == 200 and kind == "application/json" and _RESULTS[operation] in result:
            self._reached = True
            return result
        ours = result.get("code") in _CODES and result.get("status") == status and "detail" in result
        if kind == "application/problem+json" and ours:
            if result["code"] == "not-found" and operation != "take":  # this replica does not serve the API
                raise self._foreign("not-found", result["detail"])
            self._reached = True
            raise LockError(result["code"], result["detail"], result.get("retry_after"), result)
        code = "unavailable" if status >= 500 or status in (408, 429) else "denied" if status in (401, 403) else "invalid"
        hint = data[:300].decode(errors="replace").strip() if kind == "text/plain" else "It is not from the lock API."
        raise self._foreign(code, f"The response from {self._url.netloc}{path} has status {status}. {hint}")

    def _foreign(self, code: str, detail: str) -> LockError:
        """Returns the error for a response from something else. If the URL has worked before, that is an outage."""
        return LockError("unavailable" if self._reached else code, detail)

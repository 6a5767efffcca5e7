// A client for lockctl's lock API. Copy this file into your project; it needs only Node.js 20 or later.
// All durations are in seconds.

import { randomUUID } from "node:crypto";
import http from "node:http";
import https from "node:https";
import { hostname } from "node:os";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";

const RETRY_FOR = 15; // how long acquire and release retry through an outage, in addition to any wait
const MAX_WAIT = 3600; // the server's limit for one request

/** A failed request. `code` is "held", "frozen", "lost", "denied", "invalid", "unavailable" or another code of the API. */
export class LockError extends Error {
  /** @param {string} code @param {string} detail @param {number} [retryAfter] */
  constructor(code, detail, retryAfter) {
    super(detail);
    this.name = "LockError";
    this.code = code;
    this.retryAfter = retryAfter;
    this.temporary = code === "unavailable" || code === "too-many-waiters";
  }
}

/** @param {unknown} error */
const isTemporary = (error) => error instanceof LockError && error.temporary;
/** @param {unknown} error */
const messageOf = (error) => (error instanceof Error ? error.message : String(error));

/**
 * Returns a function that returns the time since this call. It reads both clocks, because the monotonic clock stops while
 * the machine is suspended.
 * @returns {() => number}
 */
function stopwatch() {
  const [monotonic, wall] = [performance.now(), Date.now()];
  return () => Math.max(performance.now() - monotonic, Date.now() - wall) / 1000;
}

/**
 * Resolves to true after the given time, but at most an hour, or to false once signal is aborted.
 * @param {number} seconds @param {AbortSignal} [signal] @returns {Promise<boolean>}
 */
const sleep = (seconds, signal) => setTimeout(Math.min(Math.max(seconds, 0), 3600) * 1000, true, { signal }).catch(() => false);
const backOff = () => sleep(0.05 + Math.random() * 0.45);

/**
 * Returns options, or throws if JavaScript would ignore or convert one of them.
 * @template T @param {T} options @param {Record<string, RegExp>} types @returns {T}
 */
function checked(options, types) {
  const known = Object.keys(types).join(", ");
  if (typeof options !== "object" || options === null) throw new TypeError(`The options must be an object with any of: ${known}.`);
  for (const [name, value] of Object.entries(options)) {
    if (!types[name]) throw new TypeError(`The option ${name} is unknown. Use any of: ${known}.`);
    if (value !== undefined && !(types[name].test(typeof value) && (typeof value !== "number" || value >= 0))) {
      throw new TypeError(`The option ${name} must be a ${types[name].source.replace("|", " or a ")}${/ttl|wait/.test(name) ? " of seconds" : ""}.`);
    }
  }
  return options;
}

/** A held lock. `token` is its fencing token, a BigInt. `signal` is aborted when the work must stop. */
class Hold {
  #lost = new AbortController();
  signal = this.#lost.signal;
  /** Returns the time until the work must stop. */
  left = () => 0;

  /** @param {any} response @param {() => number} sinceSent @param {number} ttl */
  constructor(response, sinceSent, ttl) {
    this.name = response.name;
    this.key = response.key;
    this.token = BigInt(response.token);
    this.ttl = ttl;
    this.extend(response, sinceSent);
  }

  /** Throws if the lock is lost. Unlike `signal`, it is reliable right after the event loop was blocked. */
  check = () => {
    if (this.left() <= 0) this.lose("it was not renewed in time");
    this.signal.throwIfAborted();
  };

  /** @param {any} response @param {() => number} sinceSent */
  extend(response, sinceSent) {
    this.left = () => response.valid_for - this.ttl / 8 - sinceSent(); // leaves time to stop the work
  }

  /** @param {string} reason */
  lose(reason) {
    this.#lost.abort(new LockError("lost", `Lock "${this.name}" was lost: ${reason}`));
  }

  /** Signals the deadline even if a renewal is stuck. @param {AbortSignal} done */
  async watch(done) {
    while (this.left() > 0) if (!(await sleep(Math.min(this.left(), this.ttl / 16), done))) return;
    this.lose("it was not renewed in time");
  }
}

export class Client {
  #url;
  #headers;
  #backend;

  /**
   * @param {string} url The console's URL, with any base path.
   * @param {{token?: string, backend?: string}} options `backend` is needed only if the console has several.
   */
  constructor(url = "http://127.0.0.1:8700", options = {}) {
    const { token, backend } = checked(options, { token: /string/, backend: /string/ });
    if (!/^https?:\/\//.test(url)) throw new TypeError("The URL must start with http:// or https://.");
    this.#url = url.replace(/\/*$/, "/api/v1/");
    this.#headers = { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token.trim()}` }) };
    this.#backend = backend;
  }

  /**
   * Holds a lock while work runs, after waiting up to `wait`. It expires `ttl` after a crash. Rejects with a LockError if the
   * lock was not acquired, and when the work ends if it was lost.
   * @template T
   * @param {string} name
   * @param {{ttl?: number, wait?: number, label?: string}} options
   * @param {(hold: Hold) => T | Promise<T>} work
   * @returns {Promise<T>}
   */
  async withLock(name, options, work) {
    const { ttl = 30, wait = 0, label } = checked(options, { ttl: /number/, wait: /number/, label: /string/ });
    if (typeof work !== "function") throw new TypeError("The third argument must be the function to run under the lock.");
    const hold = await this.#acquire({ name, ttl: `${ttl}s`, label, host: hostname() }, ttl, wait);
    const done = new AbortController();
    const background = Promise.all([hold.watch(done.signal), this.#renew(hold, done.signal)]);
    let result, wasHeld;
    try {
      result = await work(hold);
      hold.check();
    } catch (error) {
      throw /** @type {Error | undefined} */ (error)?.name === "AbortError" && hold.signal.aborted ? hold.signal.reason : error;
    } finally {
      done.abort();
      await background;
      wasHeld = await this.#release(hold);
    }
    if (!wasHeld) throw new LockError("lost", `Lock "${name}" was lost: it had ended before the release`);
    return result;
  }

  /**
   * Takes tokens from a rate limit. Resolves to 0 if it got them, and otherwise to the time to wait before a retry.
   * @param {string} name @param {{key?: string, tokens?: number}} options @returns {Promise<number>}
   */
  async take(name, options = {}) {
    const { key, tokens } = checked(options, { key: /string|number/, tokens: /number/ });
    try {
      await this.#post("take", { name, key, tokens }, RETRY_FOR);
      return 0;
    } catch (error) {
      if (!(error instanceof LockError) || error.retryAfter === undefined) throw error;
      return error.retryAfter;
    }
  }

  /** @param {object} request @param {number} ttl @param {number} wait @returns {Promise<Hold>} */
  async #acquire(request, ttl, wait) {
    const id = randomUUID(); // a retry gets the hold whose response was lost
    for (const waited = stopwatch(); ; await backOff()) {
      const [sinceSent, left] = [stopwatch(), Math.max(wait - waited(), 0)];
      const part = Math.min(left, MAX_WAIT);
      try {
        const response = await this.#post("acquire", { ...request, id, wait: `${part.toFixed(2)}s` }, part + RETRY_FOR);
        const hold = new Hold(response, sinceSent, ttl);
        if (hold.left() > ttl / 2) return hold;
        throw new LockError("unavailable", "The responses are too slow for this TTL."); // the retry renews the hold
      } catch (error) {
        if (!(error instanceof LockError)) throw error;
        const goesOn = (error.code === "held" || error.code === "frozen") && left > part;
        if (!goesOn && (!error.temporary || waited() > wait + RETRY_FOR)) throw error;
      }
    }
  }

  /** @param {Hold} hold @param {AbortSignal} done */
  async #renew(hold, done) {
    const { key, ttl } = hold;
    while ((await sleep(Math.max(hold.left() - (ttl * 5) / 8, Math.min(ttl / 20, 1)), done)) && !hold.signal.aborted) {
      const sinceSent = stopwatch();
      try {
        const response = await this.#post("renew", { key, ttl: `${ttl}s` }, Math.min(ttl / 4, RETRY_FOR), done);
        hold.check(); // a late success must not undo a loss
        hold.extend(response, sinceSent);
      } catch (error) {
        if (!isTemporary(error)) hold.lose(messageOf(error));
      }
    }
  }

  /** Resolves to false if the hold is known to have ended earlier. @param {Hold} hold @returns {Promise<boolean>} */
  async #release(hold) {
    for (let elapsed = stopwatch(), retried = false; ; retried = true, await backOff()) {
      try {
        return (await this.#post("release", { key: hold.key }, RETRY_FOR)).released || retried;
      } catch (error) {
        if (isTemporary(error) && elapsed() < Math.min(hold.ttl, RETRY_FOR)) continue;
        process.emitWarning(`Lock "${hold.name}" may stay held until it expires: ${messageOf(error)}`);
        return true;
      }
    }
  }

  /**
   * It avoids fetch, which gives up on a response after five minutes.
   * @param {string} operation @param {object} fields @param {number} timeout @param {AbortSignal} [signal] @returns {Promise<any>}
   */
  async #post(operation, fields, timeout, signal) {
    const url = new URL(this.#url + operation);
    const body = JSON.stringify({ ...fields, backend: this.#backend });
    let status, problem, hint;
    try {
      const response = await new Promise((resolve, reject) => {
        const options = { method: "POST", headers: this.#headers, timeout: Math.ceil(timeout * 1000), signal };
        const request = (url.protocol === "https:" ? https : http).request(url, options, resolve);
        request.on("error", reject).on("timeout", () => request.destroy(new Error("timed out"))).end(body);
      });
      const [data, type] = [await text(response), response.headers["content-type"]?.split(";")[0]];
      status = response.statusCode;
      if (status === 200 && type === "application/json") return JSON.parse(data);
      problem = type === "application/problem+json" ? JSON.parse(data) : {};
      hint = type === "text/plain" ? data.slice(0, 300).trim() : "It is not from the lock API.";
    } catch (error) {
      const { code = "", message } = /** @type {Error & {code?: string}} */ (error);
      if (/CERT|UNABLE_TO_VERIFY/.test(code)) throw new LockError("invalid", `The certificate of ${url.host} is not trusted: ${message}`);
      throw new LockError("unavailable", `No response from ${url.host}: ${message || code}`);
    }
    if (problem.code) throw new LockError(problem.code, problem.detail, problem.retry_after);
    const code = status >= 500 || status === 408 || status === 429 ? "unavailable" : status === 401 || status === 403 ? "denied" : "invalid";
    throw new LockError(code, `The response from ${url.host}${url.pathname} has status ${status}. ${hint}`);
  }
}

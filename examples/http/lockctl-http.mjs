// A client for lockctl's lock API. Copy this file into your project; it needs only Node.js 20 or later.
// All durations are in seconds.

import { randomUUID } from "node:crypto";
import http from "node:http";
import https from "node:https";
import { hostname } from "node:os";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";

const RETRY_FOR = 15; // how long acquire and release retry through an outage, in addition to any wait
const [MIN_WAIT, MAX_WAIT] = [0.1, 3600]; // of one request; with 0, an older server would not wait
const TIMEOUT = 4; // when a silent request is retried, so that a queue entry survives two of them
const LAPSE = 12; // how long the server keeps a queue entry, at most, between requests

// These distinguish the API's responses from a proxy's.
const RESULTS = { acquire: "valid_for", renew: "valid_for", release: "released", take: "remaining" };
const CODES = ["held", "waiting", "frozen", "lost", "denied", "invalid", "not-found", "rate-limited", "too-many-waiters", "unavailable"];

/** @typedef {{reason?: string, by?: string, why?: string, field?: string, waited?: number}} Problem */

/**
 * A failed request. `code` is "held", "frozen", "lost", "denied", "invalid", "unavailable" or another code of the API.
 * For "lost", `reason` is "expired", "released" or "broken", and `by` and `why` say who did that and why, if that is known.
 */
export class LockError extends Error {
  /** @param {string} code @param {string} detail @param {number} [retryAfter] @param {Problem} [problem] */
  constructor(code, detail, retryAfter, problem = {}) {
    super(detail);
    this.name = "LockError";
    this.code = code;
    this.retryAfter = retryAfter;
    this.reason = problem.reason;
    this.by = problem.by;
    this.why = problem.why;
    this.field = problem.field;
    this.waited = problem.waited;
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
  /** Why the last renewal failed, if it did. */
  lastError = "";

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
    if (this.left() <= 0) this.#expire();
    this.signal.throwIfAborted();
  };

  /** @param {any} response @param {() => number} sinceSent */
  extend(response, sinceSent) {
    this.left = () => response.valid_for - this.ttl / 8 - sinceSent(); // leaves time to stop the work
    this.lastError = "";
  }

  /** @param {string} detail @param {Problem} [problem] */
  lose(detail, problem) {
    this.#lost.abort(new LockError("lost", `Lock "${this.name}" was lost: ${detail}`, undefined, problem));
  }

  #expire() {
    this.lose(`it was not renewed in time${this.lastError && `. The last renewal failed: ${this.lastError}`}`);
  }

  /** Signals the deadline even if a renewal is stuck. @param {AbortSignal} done */
  async watch(done) {
    while (this.left() > 0) if (!(await sleep(Math.min(this.left(), this.ttl / 16), done))) return;
    this.#expire();
  }
}

export class Client {
  #url;
  #headers;
  #backend;
  #reached = false; // whether the API has ever responded, which proves the URL right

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

  /** @param {{name: string} & Record<string, unknown>} request @param {number} ttl @param {number} wait @returns {Promise<Hold>} */
  async #acquire(request, ttl, wait) {
    const id = randomUUID(); // a retry resumes the wait, or gets the hold whose response was lost
    const elapsed = stopwatch();
    try {
      return await this.#wait({ ...request, id }, ttl, wait);
    } catch (error) {
      if (!(error instanceof LockError)) throw error;
      const waited = elapsed();
      if (!["held", "frozen", "lost", "denied"].includes(error.code)) {
        await this.#post("release", { name: request.name, id }, 1).catch(() => {}); // the queue entry then lapses
      }
      if (!wait || waited <= (error.waited ?? 0) + 1) throw error;
      const detail = `${error.message} (waited ${waited.toFixed(1)}s in total)`; // the server saw only a part
      throw new LockError(error.code, detail, error.retryAfter, { ...error, waited });
    }
  }

  /** @param {object} request @param {number} ttl @param {number} wait @returns {Promise<Hold>} */
  async #wait(request, ttl, wait) {
    for (let waited = stopwatch(), lapses = LAPSE, queued = false, oldServer = false; ; ) {
      const [sinceSent, left] = [stopwatch(), wait - waited()];
      const part = wait && Math.min(Math.max(left, MIN_WAIT), MAX_WAIT);
      const poll = wait && !oldServer ? true : undefined;
      const timeout = oldServer ? part + RETRY_FOR : waited() < lapses ? TIMEOUT : RETRY_FOR;
      oldServer = false; // the next request may reach a newer replica
      try {
        const response = await this.#post("acquire", { ...request, wait: `${part.toFixed(2)}s`, poll }, timeout);
        const hold = new Hold(response, sinceSent, ttl);
        if (hold.left() > ttl / 2) return hold;
        throw new LockError("unavailable", "The responses are too slow for this TTL."); // the retry renews the hold
      } catch (error) {
        if (!(error instanceof LockError)) throw error;
        if (error.code === "waiting") {
          [queued, lapses] = [true, waited() + LAPSE];
          continue;
        }
        const goesOn = (error.code === "held" || error.code === "frozen") && left > MAX_WAIT;
        if (error.field === "poll") oldServer = !queued || waited() > lapses; // only a newer replica can resume the wait
        else if (!goesOn && (!error.temporary || waited() > wait + RETRY_FOR)) throw error;
      }
      if (!oldServer) await backOff();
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
        if (error instanceof LockError && error.code === "lost") hold.lose(error.message, error);
        else hold.lastError = messageOf(error); // the hold is valid until its deadline
      }
    }
  }

  /** Resolves to false if the hold is known to have ended earlier. @param {Hold} hold @returns {Promise<boolean>} */
  async #release(hold) {
    for (let elapsed = stopwatch(), retried = false; ; retried = true, await backOff()) {
      try {
        return (await this.#post("release", { key: hold.key }, TIMEOUT)).released || retried;
      } catch (error) {
        if (isTemporary(error) && elapsed() < Math.min(hold.ttl, RETRY_FOR)) continue;
        process.emitWarning(`Lock "${hold.name}" may stay held until it expires: ${messageOf(error)}`);
        return true;
      }
    }
  }

  /**
   * It avoids fetch, which gives up on a response after five minutes.
   * @param {keyof RESULTS} operation @param {object} fields @param {number} timeout @param {AbortSignal} [signal] @returns {Promise<any>}
   */
  async #post(operation, fields, timeout, signal) {
    const url = new URL(this.#url + operation);
    const body = JSON.stringify({ ...fields, backend: this.#backend });
    let status, type, data, result;
    try {
      const response = await new Promise((resolve, reject) => {
        const options = { method: "POST", headers: this.#headers, timeout: Math.ceil(timeout * 1000), signal };
        const request = (url.protocol === "https:" ? https : http).request(url, options, resolve);
        request.on("error", reject).on("timeout", () => request.destroy(new Error("timed out"))).end(body);
      });
      [status, type, data] = [response.statusCode, response.headers["content-type"]?.split(";")[0], await text(response)];
    } catch (error) {
      const { code = "", message } = /** @type {Error & {code?: string}} */ (error);
      if (/CERT|UNABLE_TO_VERIFY/.test(code)) throw this.#foreign("invalid", `The certificate of ${url.host} is not trusted: ${message}`);
      throw new LockError("unavailable", `No response from ${url.host}: ${message || code}`);
    }
    try {
      result = { ...JSON.parse(data) };
    } catch {
      result = {};
    }
    if (status === 200 && type === "application/json" && RESULTS[operation] in result) {
      this.#reached = true;
      return result;
    }
    if (type === "application/problem+json" && CODES.includes(result.code) && result.status === status && "detail" in result) {
      if (result.code === "not-found" && operation !== "take") throw this.#foreign("not-found", result.detail); // this replica does not serve the API
      this.#reached = true;
      throw new LockError(result.code, result.detail, result.retry_after, result);
    }
    const code = status >= 500 || status === 408 || status === 429 ? "unavailable" : status === 401 || status === 403 ? "denied" : "invalid";
    const hint = type === "text/plain" ? data.slice(0, 300).trim() : "It is not from the lock API.";
    throw this.#foreign(code, `The response from ${url.host}${url.pathname} has status ${status}. ${hint}`);
  }

  /**
   * Returns the error for a response from something else. If the URL has worked before, that is an outage.
   * @param {string} code @param {string} detail
   */
  #foreign(code, detail) {
    return new LockError(this.#reached ? "unavailable" : code, detail);
  }
}

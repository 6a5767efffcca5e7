// Does the same as once.py.
import { setTimeout } from "node:timers/promises";
import { Client } from "./lockctl-http.mjs";

const [url, ttl, wait, work, label] = process.argv.slice(2);
const locks = new Client(url, { token: process.env.LOCKCTL_CONSOLE_TOKEN });
try {
  await locks.withLock("pay", { ttl: Number(ttl), wait: Number(wait), label }, async ({ signal }) => {
    if (label) console.log(label);
    await setTimeout(work * 1000, 0, { signal });
  });
  if (!label) console.log("done");
} catch (error) {
  console.log(error.code, [error.reason, error.by, error.why].join("|"), error.message);
}

// Does the same as worker.py.
import { setTimeout } from "node:timers/promises";
import { Client } from "./lockctl-http.mjs";

const locks = new Client(process.argv[2], { token: process.env.LOCKCTL_CONSOLE_TOKEN });
for (let round = 0; ; round++) {
  try {
    await locks.withLock("pay", { ttl: 2, wait: 30 }, async ({ token, check }) => {
      const first = Date.now();
      let last = first;
      check();
      try {
        while (last < first + (round % 10 === 3 ? 2200 : 20)) {
          await setTimeout(5);
          const now = Date.now();
          check();
          last = now;
        }
      } finally {
        console.log(`${token} ${first} ${last}`);
      }
    });
  } catch (error) {
    if (!["held", "lost", "unavailable"].includes(error.code)) throw error;
  }
}

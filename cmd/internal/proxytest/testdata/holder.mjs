// Does the same as holder.py.
import { once } from "node:events";
import { Client } from "./lockctl-http.mjs";

const locks = new Client(process.argv[2], { token: process.env.LOCKCTL_CONSOLE_TOKEN });
try {
  await locks.withLock(process.argv[3], { ttl: 6 }, async ({ signal }) => {
    console.log("held");
    await once(signal, "abort");
    console.log("signaled");
  });
} catch (error) {
  console.log(error.code, error.message);
}

// A handler for sandboxes. The payload says how it behaves.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { currentTask, Permanent, RetryAfter, Snooze } from "@rowlock/sdk";

export default async function misbehave({ how, file, value }, t) {
  if (how === "echo") return { pid: process.pid, id: currentTask().id, isDate: value instanceof Date };
  if (how === "flags") return process.execArgv.slice(0, -1);
  if (how === "spin") {
    const child = spawn("sleep", ["600"], { stdio: "ignore" });
    writeFileSync(file, `${process.pid} ${child.pid}\n`, { flag: "a" });
    for (;;);
  }
  if (how === "cooperate") {
    t.progress(1, "waiting");
    await once(t.signal, "abort");
    writeFileSync(file, t.signal.reason.why);
    t.signal.throwIfAborted();
  }
  if (how === "linger") {
    await once(t.signal, "abort");
    writeFileSync(file, `${t.signal.reason.why} ${process.pid}`);
    for (;;);
  }
  if (how === "kill" || (how === "kill once" && t.attempt === 1)) process.kill(process.pid, "SIGKILL");
  if (how === "reject") await new Promise(() => void Promise.reject(new RangeError("nobody handles this")));
  if (how === "permanent") throw new Permanent("no such account");
  if (how === "unstorable") return () => {};
  if (how === "later") throw new RetryAfter("busy", "1h");
  if (how === "snooze") throw new Snooze("1h");
  if (how === "hold") throw new Snooze("1h", { holdKey: true, reason: "429" });
  t.log.info("about to fail at 100%d");
  throw new TypeError("fetch failed", { cause: new Error("ECONNREFUSED") });
}

// The worker for a run of sdk/conformance/combine.json, which is its argument. It prints the attempts of each call on a line.
import { writeSync } from "node:fs";
import { Client, combine, Permanent, steps, task } from "@rowlock/sdk";

const { how, bad, size, concurrency } = JSON.parse(process.argv[2]);

const submit = combine({ size }, (items) => {
  writeSync(1, `${items.map((item) => item.attempt).join(" ")}\n`);
  const culprit = items.find((item) => bad.includes(item.number));
  if (!culprit) return;
  if (how === "crash") process.kill(process.pid, "SIGKILL");
  const error = new RangeError("a bad item");
  throw culprit.number === bad[0] ? new Permanent(error) : error;
});

const stepAttempts = new Map();

const numbered = task("numbered", (number, t) => {
  const attempt = t.workerDeaths > 1 ? "crashed" : t.attempt - t.workerDeaths;
  if (how !== "throw in a step") return submit({ number, attempt });
  const call = () => {
    stepAttempts.set(number, (stepAttempts.get(number) ?? 0) + 1);
    return submit({ number, attempt: stepAttempts.get(number) });
  };
  return steps.run("call", call, { maxAttempts: 3, final: [RangeError] });
});

await new Client({ logger: null }).work(numbered, { concurrency });

// The handler of steps.sh in TypeScript.
import { appendFileSync, readFileSync } from "node:fs";
import { Client, Permanent, StepFailed, steps, task } from "@rowlock/sdk";

/** An error with the properties that `StepFailed` keeps. */
class Declined extends Permanent {
  readonly code = "card";
  readonly details = ["expired"];
}

/** Appends a line to a file, and returns its number. */
function note(file: string, line: string): number {
  appendFileSync(file, `${line}\n`);
  return readFileSync(file, "utf8").split("\n").length - 1;
}

function charge(outcome: string, key: string): number {
  const calls = note(`${outcome}.charge`, key);
  if (outcome === "success" || (outcome === "flaky" && calls === 3)) return 120;
  throw outcome === "flaky" || outcome === "exhausted" ? new Error("busy") : new Declined("declined");
}

const book = task("book", { queue: "bookings" }, async ({ outcome }: { outcome: string }) => {
  const seat = await steps.run("reserve", () => {
    note(`${outcome}.reserve`, "reserved");
    return "seat-12";
  });
  try {
    return { seat, amount: await steps.run("charge", (key) => charge(outcome, key)) };
  } catch (e) {
    if (!(e instanceof StepFailed) || outcome !== "replay") throw e;
    const seen = [seat, e.step, e.errorType, e.message, e.code, JSON.stringify(e.details)].join(" ");
    if (note("replay.seen", seen) === 1) throw new Error("failed after the steps");
    return { seat, amount: 0 };
  }
});

await new Client().worker(book).run();

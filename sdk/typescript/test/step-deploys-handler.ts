// The five-step order of docs/guides/changing-steps.md, before and after each of its changes. As a program, it is the first worker.
import { fileURLToPath } from "node:url";
import { Client, currentTask, type HandledTask, handle, Snooze, steps, task } from "@rowlock/sdk";

export const CHANGES = ["add", "remove", "rename", "retype"] as const;
const STAGES = ["reserve", "fraud-check", "charge", "cooling-off", "pack", "pickup", "ship", "notify"];
export const CHARGES = ["charge", "payment", "charge-v2"];
export const WAITS = { sleeping: "cooling-off", waiting_for_signal: "pickup" };

/** Each stage has three points: before, inside and after it. */
export const POINTS = 3 * STAGES.length;
export const pointInside = (name: string): number => 3 * STAGES.indexOf(CHARGES.includes(name) ? "charge" : name) + 1;

/** A part of a run that one worker executes. It ends at the first point from `stop` on. */
export interface Leg {
  isNew: boolean;
  stop: number;
}

export interface Order {
  change: (typeof CHANGES)[number];
  legs: Leg[];
}

/** A call of a step's function or, without `step`, the end of a leg outside a wait. */
export interface Event {
  id: string;
  leg: number;
  step?: string;
  key?: string;
  given?: unknown;
}

export const order = task<Order, void>("order", { queue: "deploys", timeout: "10m" });

/** Returns the handler of one leg. At the leg's end, the first waits to be killed, and the others give up their attempts. */
export function handlerOf(leg: number, report: (event: Event) => void): HandledTask<Order, Order, void> {
  return handle(order, async ({ change, legs }) => {
    const { isNew, stop } = legs[leg] ?? { ...(legs.at(-1) as Leg), stop: POINTS };
    const id = currentTask()?.id ?? "";
    const pass = async (point: number): Promise<void> => {
      if (point < stop) return;
      report({ id, leg });
      if (leg === 0) await new Promise(() => {});
      throw new Snooze("1h");
    };
    const run = async <T>(
      step: string,
      result?: T,
      options: { keyName?: string; given?: unknown } = {},
    ): Promise<T> => {
      const work = async (key: string): Promise<T> => {
        report({ id, leg, step, key, given: options.given });
        await pass(pointInside(step));
        return result as T;
      };
      await pass(pointInside(step) - 1);
      const value = await steps.run(step, work, { keyName: options.keyName });
      await pass(pointInside(step) + 1);
      return value;
    };
    const patched = async (made: Order["change"], name: string) => isNew && change === made && steps.patched(name);

    await run("reserve");
    if (await patched("add", "fraud-check")) await run("fraud-check");
    let receipt: { id: string };
    if (await patched("rename", "payment")) receipt = { id: await run("payment", "ch_1", { keyName: "charge" }) };
    else if (await patched("retype", "receipt"))
      receipt = await run("charge-v2", { id: "ch_1" }, { keyName: "charge" });
    else receipt = { id: await run("charge", "ch_1") };
    await steps.sleep("cooling-off", "1h");
    if (!(await patched("remove", "no-pack"))) await run("pack");
    await steps.wait("pickup");
    await run("ship");
    await run("notify", undefined, { given: receipt.id });
  });
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  void new Client({ logger: null }).work(
    handlerOf(0, (event) => process.send?.(event)),
    { concurrency: 1000 },
  );

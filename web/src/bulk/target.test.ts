import { expect, test } from "vitest";
import { decode, encode } from "../format";
import type { Task } from "../schema";
import { seeded } from "../testing";
import { exportLine, exportRefusal } from "./export";
import { chunks, planRunner, report } from "./target";

test("a retry repeats the requests of the first attempt", async () => {
  const sent: string[] = [];
  const run = planRunner();
  const plan = (name: string) => () =>
    [1, 2].map(() => async (id: string) => {
      if (sent.push(`${name} ${id}`) === 2) throw new Error("502");
      return { results: [{}] };
    });
  await expect(run("r", plan("first"))).rejects.toThrow("502");
  expect(await run("r", plan("second"))).toHaveLength(2);
  expect(sent).toEqual(["first r-0", "first r-1", "first r-0", "first r-1"]);
});

test("a change that was refused is not reported as a success", () => {
  expect(() => report("Deleted", 1, [{ error: { code: 9, message: "it is running", reason: "" } }])).toThrow("it is running");
});

test("requests are bounded by count and size", () => {
  expect(chunks(Array(1001).fill(0)).map((c) => c.length)).toEqual([500, 500, 1]);
  expect(chunks([600_000, 600_000, 1, 2_000_000], (n) => n).map((c) => c.length)).toEqual([1, 2, 1]);
});

test("an export line preserves any payload", () => {
  const random = seeded(3);
  const parts = ['{"a":9007199254740993}', "1.10", '"ü"', " ", "\n", "\ufeff", "x"];
  for (let i = 0; i < 200; i++) {
    const text = Array.from({ length: 1 + random(2) }, () => parts[random(parts.length)]).join("");
    const payload = encode(text);
    const line = exportLine({ id: "A", payload, result: "", errors: [], dependencies: [] } as unknown as Task);
    expect(line.indexOf("\n")).toBe(line.length - 1);
    const record = JSON.parse(line);
    expect(record.payload_base64 ? record.payload_base64 === payload : line.endsWith(`"payload":${decode(payload)}}\n`)).toBe(true);
  }
});

test("an export that would lose payloads or steps is refused", () => {
  const refusals = [{}, { redacted: true }, { journal: { total: 1 } }].map((t) => exportRefusal([t as Task]));
  expect(refusals).toEqual([undefined, expect.stringContaining("payloads"), expect.stringContaining("steps")]);
});

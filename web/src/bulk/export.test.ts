import { expect, test } from "vitest";
import { decode, encode } from "../format";
import type { Task } from "../schema";
import { seeded } from "../testing";
import { exportLine, exportRefusal } from "./export";

test("an export keeps the cost and the time at which a task gives up", () => {
  const options = { cost: 7, give_up_after_seconds: 300, give_up_at: "2030-01-01T00:05:00Z" };
  const task: Partial<Task> = { errors: [], dependencies: [], ...options };
  expect(JSON.parse(exportLine(task as Task))).toMatchObject(options);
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
  const refusals = [{}, { redacted: true }, { journal: { total: 1 } }].map((t) => exportRefusal(t as Task));
  expect(refusals).toEqual([undefined, expect.stringContaining("payloads"), expect.stringContaining("steps")]);
});

test("an export keeps the encrypted text of an error", () => {
  const task = { errors: [{ message: "KeyError", detail: "AAEC" }], dependencies: [] } as unknown as Task;
  expect(JSON.parse(exportLine(task)).errors).toEqual([{ message: "KeyError", detail_base64: "AAEC" }]);
});

import { expect, test } from "vitest";
import { decode, encode } from "../format";
import type { Task } from "../schema";
import { seeded } from "../testing";
import { exportLine, exportRefusal } from "./export";
import { chunks } from "./target";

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
  const refusals = [{}, { redacted: true }, { journal: { total: 1 } }].map((t) => exportRefusal(t as Task));
  expect(refusals).toEqual([undefined, expect.stringContaining("payloads"), expect.stringContaining("steps")]);
});

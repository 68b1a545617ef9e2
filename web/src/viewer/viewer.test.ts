import { expect, test } from "vitest";
import { encode } from "../format";
import type { OutputChunk } from "../schema";
import { seeded } from "../testing";
import { findLines, indent, jsonLines, readable, textOf } from "./json";
import { toRuns } from "./log";
import { highlight } from "./spans";

function randomValue(random: (n: number) => number, depth: number): unknown {
  const text = () => Array.from({ length: random(5) }, () => ['"', "\\", "{", "]", ":", ",", " ", "\n", "é", "a"][random(10)]).join("");
  const members = () => Array.from({ length: random(4) }, () => randomValue(random, depth - 1));
  const makers = [
    text,
    () => random(2000) / 8 - 100,
    () => null,
    () => true,
    members,
    () => Object.fromEntries(members().map((m) => [text(), m])),
  ];
  return makers[depth > 0 && random(2) ? 4 + random(2) : random(4)]?.();
}

test("indent agrees with JSON.stringify, whatever the whitespace", () => {
  const random = seeded(7);
  for (let i = 0; i < 500; i++) {
    const value = randomValue(random, 4);
    expect(indent(JSON.stringify(value, null, ["", "\t", " \n"][i % 3]))).toBe(JSON.stringify(value, null, 2));
  }
});

test("indent keeps numbers and duplicate keys as they are", () => {
  expect(indent('{"a":9007199254740993,"a":1.10,"b":[ ]}')).toBe('{\n  "a": 9007199254740993,\n  "a": 1.10,\n  "b": []\n}');
});

test("escapes are shown as their characters, unless they are invisible or needed", () => {
  expect(readable(String.raw`"M\u00fcller \ud83d\ude00 \u003cb\/"`)).toBe('"Müller 😀 <b/"');
  const kept = String.raw`"\\u00fc \u0022 \n \u202e \u00a0 \ud83d \u00f`;
  expect(readable(kept)).toBe(kept);
});

test("readable JSON has the same value", () => {
  const random = seeded(11);
  const parts = ["\\u00FC", "\\\\", "u0041", "\\u005c", "\\u0022", '\\"', "\\ud83d", "\\ude00", "\\u000a", "\\/", "n"];
  for (let i = 0; i < 500; i++) {
    const json = `"${Array.from({ length: random(6) }, () => parts[random(parts.length)]).join("")}"`;
    expect(JSON.parse(readable(json))).toBe(JSON.parse(json));
  }
});

test("a search shows a match with the lines that enclose it", () => {
  const lines = jsonLines('{"a":1,"rows":[{"id":1},{"id":4711}]}');
  expect(lines[2]).toMatchObject({ members: 2, end: 9 });
  const { shown, matches } = findLines(lines, "4711");
  expect(matches).toBe(1);
  expect(shown.map((i) => textOf(lines[i]?.spans ?? [])).join("")).toBe('{"rows": [{"id": 4711}]}');
});

test("a highlight crosses spans", () => {
  const parts = highlight([{ text: "an ERR" }, { text: "or (1)" }], "error (");
  expect(parts.map((p) => (p.marked ? `<${p.text}>` : p.text)).join("")).toBe("an <ERR><or (>1)");
});

const chunk = (data: string, more: Partial<OutputChunk> = {}) =>
  ({ token: "1", attempt: 1, dropped_bytes: "0", data, ...more }) as OutputChunk;

test("output is the same wherever its chunks are cut", () => {
  const raw = atob(encode("\x1b[31mrød 日本\nstill red\x1b[0m plain\r\n\x1b]0;title\x07\x1b[2K10%\r100%\n\nend"));
  const random = seeded(3);
  for (let i = 0; i < 100; i++) {
    const [a, b] = [random(raw.length), random(raw.length)].sort((x, y) => x - y);
    const [run] = toRuns([raw.slice(0, a), raw.slice(a, b), raw.slice(b)].map((part) => chunk(btoa(part))));
    expect(run?.lines.map((l) => l.spans)).toEqual([
      [{ text: "rød 日本", style: "ansi-red" }],
      [{ text: "still red", style: "ansi-red" }, { text: " plain" }],
      [{ text: "100%" }],
      [],
      [{ text: "end" }],
    ]);
  }
});

test("a line has the time of its first chunk, and gaps are marked", () => {
  const [run] = toRuns([
    chunk(btoa("a\nb"), { at: "1" }),
    chunk(btoa("c\nd"), { at: "2" }),
    chunk(btoa("e"), { at: "3", dropped_bytes: "9" }),
  ]);
  expect(run?.lines.map((l) => `${l.at} ${textOf(l.spans)}`)).toEqual(["1 a", "1 bc", "2 d", "3 [9 bytes dropped]", "3 e"]);
});

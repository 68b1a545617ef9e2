import { expect, test } from "vitest";
import { seeded } from "../testing";
import { editPayload, leavesOf } from "./payload-fields";

const edit = (payload: string, values: Record<string, string>, added?: { name: string; value: string }) =>
  editPayload(payload, { values: new Map(Object.entries(values)), added });

test("an edit changes only its field", () => {
  const payload = '{"id": 9007199254740993, "price":1.10, "a":{"b":["x"]}, "a.b":"7"}';
  expect(edit(payload, { "a.b[0]": 'say "y"', missing: "1" })).toBe(payload.replace('"x"', '"say \\"y\\""'));
  expect(edit(payload, { '["a.b"]': "8", id: "9007199254740995" })).toBe(payload.replace('"7"', '"8"').replace("993", "995"));
  expect(edit("not json", { ".": "1" }, { name: "a", value: "1" })).toBe("not json");
});

test("a field is added where it is missing", () => {
  const added = { name: "name", value: "Ann" };
  expect(["{ }", '{"a":{}}', '{"name":1}', "[1]"].map((p) => edit(p, {}, added))).toEqual([
    '{ "name":"Ann"}',
    '{"a":{},"name":"Ann"}',
    '{"name":1}',
    "[1]",
  ]);
});

test("any edit can be read back, and leaves the other fields alone", () => {
  const random = seeded(2);
  const pick = <T>(items: T[]) => items[random(items.length)] as T;
  const text = () => `s${Array.from({ length: 3 }, () => pick([...'a.["\\ü🎉}\n'])).join("")}`;
  const value = (depth: number): unknown => {
    const children = () => Array.from({ length: pick([0, 1, 3]) }, () => value(depth - 1));
    const scalars = [text, () => random(1000) / 8, () => null];
    return pick(depth ? [...scalars, children, () => Object.fromEntries(children().map((v) => [text(), v]))] : scalars)();
  };
  for (let i = 0; i < 300; i++) {
    const payload = JSON.stringify(value(3), null, pick([0, 2]));
    const before = leavesOf(payload);
    const [{ path }, next] = [pick(before), text()];
    const after = leavesOf(edit(payload, { [path]: next }));
    expect(after.map((l) => [l.path, l.value])).toEqual(before.map((l) => [l.path, l.path === path ? next : l.value]));
  }
});

import { expect, test } from "vitest";
import { generatedJSON, seeded } from "../testing";
import { keepLineEnds, withLF } from "../ui/text-change";
import { fieldsOf, leavesOf, type PayloadField, replace, replacementsOf, typeChange, typedJSON } from "./payload-fields";

const edit = (payload: string, values: Record<string, string>, added?: { name: string; value: string }) =>
  replace(payload, replacementsOf(payload, { values: new Map(Object.entries(values)), added }));

const fieldOf = (...payloads: string[]) => fieldsOf(payloads.map(leavesOf))[0] as PayloadField;

test("an edit changes only its field", () => {
  const payload = '\ufeff{"id": 9007199254740993, "price":1.10, "a":{"b":["x"]}, "a.b":"7"}';
  expect(edit(payload, { "a.b[0]": '"say \\"y\\""', missing: "1" })).toBe(payload.replace('"x"', '"say \\"y\\""'));
  expect(edit(payload, { '["a.b"]': '"8"', id: "9007199254740995" })).toBe(payload.replace('"7"', '"8"').replace("993", "995"));
  expect(edit("not json", { ".": "1" }, { name: "a", value: "1" })).toBe("not json");
});

test("Python's $types is not a field, and survives an edit", () => {
  const payload = '{"price":"9.99","a":{"$types":1},"$types":{"price":[{"type":"decimal"}]}}';
  expect(leavesOf(payload).map((leaf) => leaf.path)).toEqual(["price", 'a["$types"]']);
  expect(edit(payload, { price: '"1.50"' })).toBe(payload.replace("9.99", "1.50"));
});

test("two changes in a string keep the escapes between them, and split no character", () => {
  expect(edit(String.raw`"a Zo\u00eb\/ b"`, { ".": '"x Zoë/ y"' })).toBe(String.raw`"x Zo\u00eb\/ y"`);
  expect(edit('"🎉"', { ".": '"🎊"' })).toBe('"🎊"');
  expect(edit('"\u{1f389}"', { ".": '"\u{1f789}"' })).toBe('"\u{1f789}"');
});

test("a type changes only if the user writes another in JSON", () => {
  const number = fieldOf("12.5");
  expect(["12,50", "01067", "False", ""].map((typed) => typedJSON(number, typed))).toEqual(Array(4).fill(undefined));
  expect(typeChange(number, "13")).toBe("");
  expect(typeChange(number, '"12,50"')).toContain("from number to string");
  expect(typedJSON(fieldOf('"7"'), "8")).toBe('"8"');
  expect(fieldOf('"7"', "7", "null")).toMatchObject({ isText: false, values: ['"7"', "7", "null"] });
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

test("editing one field of any payload leaves every other byte alone", () => {
  const random = seeded(2);
  for (let i = 0; i < 1000; i++) {
    const payload = generatedJSON(random);
    const field = fieldsOf([leavesOf(payload)]).find(({ values }) => /BAD|^4711$/.test(values[0] ?? "")) as PayloadField;
    const [value = ""] = field.values;
    const fix = (text: string) => text.replace("BAD", "GOOD").replace("4711", "9007199254740995");
    const json = typedJSON(field, keepLineEnds(value, fix(withLF(value)))) as string;
    expect(edit(payload, { [field.path]: json })).toBe(fix(payload));
  }
});

// Edits fields of JSON payloads in place. All other bytes are kept, including integers that JSON.parse would round.

import { type Node, parseTree } from "jsonc-parser";
import { commonEnds } from "../ui/text-change";
import { isJSON } from "../viewer/json";

export interface Leaf {
  /** The path as it is shown, such as user.tags[0]. */
  path: string;
  offset: number;
  /** The value as the payload spells it. */
  json: string;
}

/** A byte order mark becomes a space, which keeps the offsets. */
const withoutBOM = (payload: string) => payload.replace(/^\ufeff/, " ");

/** The key in which the Python SDK records the types of its arguments. An edit keeps it, so that new values get those types. */
const pythonTypes = "$types";

/** Returns the scalar values and empty containers of a payload's fields, or none if it is not JSON. */
export function leavesOf(payload: string): Leaf[] {
  const leaves: Leaf[] = [];
  const visit = ({ type, children = [], offset, length }: Node, path: string) => {
    if (children.length === 0) leaves.push({ path: path || ".", offset, json: payload.slice(offset, offset + length) });
    for (const [i, child] of children.entries()) {
      const [key, member] = child.children ?? [];
      if (type === "array") visit(child, `${path}[${i}]`);
      else if (key && member && (path || key.value !== pythonTypes)) visit(member, pathOf(path, key.value));
    }
  };
  const text = withoutBOM(payload);
  const root = isJSON(text) && parseTree(text);
  if (root) visit(root, "");
  return leaves;
}

const pathOf = (parent: string, key: string) =>
  /^[\p{L}\w-]+$/u.test(key) ? `${parent}${parent && "."}${key}` : `${parent}[${JSON.stringify(key)}]`;

const types: Record<string, string> = { '"': "string", t: "boolean", f: "boolean", n: "null", "[": "array", "{": "object" };
const typeOf = (json: string) => types[json.charAt(0)] ?? "number";

/** A path in many payloads. If all its values are strings, it is edited as text, and otherwise as JSON. */
export interface PayloadField {
  path: string;
  types: string[];
  isText: boolean;
  /** The distinct values, as they are edited. */
  values: string[];
}

export function fieldsOf(payloads: Leaf[][]): PayloadField[] {
  const byPath = new Map<string, Set<string>>();
  for (const { path, json } of payloads.flat()) byPath.set(path, (byPath.get(path) ?? new Set<string>()).add(json));
  return [...byPath].map(([path, [...spellings]]) => {
    const types = [...new Set(spellings.map(typeOf))];
    const isText = types.every((type) => type === "string");
    return { path, types, isText, values: isText ? [...new Set(spellings.map((json): string => JSON.parse(json)))] : spellings };
  });
}

/** Returns the JSON of what was typed in a field, or undefined if it is invalid. */
export function typedJSON({ isText }: PayloadField, typed: string): string | undefined {
  if (isText) return JSON.stringify(typed);
  return isJSON(typed) ? typed.trim() : undefined;
}

/** Says how a new value changes a field's type, or returns "". */
export function typeChange(field: PayloadField, json: string): string {
  const lost = field.types.filter((type) => type !== typeOf(json));
  return lost.length > 0 ? `This changes the type from ${lost.join(" and ")} to ${typeOf(json)}.` : "";
}

/** Spells a new string like the old one, so that escapes such as \u00eb stay as they are. */
function respell(json: string, text: string): string {
  const old: string = JSON.parse(json);
  const units = json.slice(1, -1).match(/\\u.{4}|\\.|./gs) ?? []; // one for each UTF-16 code unit of the old string
  const { start, end } = commonEnds(old, text);
  const spellings = new Map<string, string>();
  let at = start;
  for (const character of old.slice(start, old.length - end)) {
    spellings.set(character, units.slice(at, at + character.length).join(""));
    at += character.length;
  }
  const typed = Array.from(text.slice(start, text.length - end), (c) => spellings.get(c) ?? JSON.stringify(c).slice(1, -1));
  return `"${units.slice(0, start).join("")}${typed.join("")}${units.slice(units.length - end).join("")}"`;
}

/** Returns what an edit makes of a leaf. */
function editedJSON({ path, json }: Leaf, { values }: PayloadEdit): string {
  const next = values.get(path) ?? json;
  return next !== json && typeOf(json) === "string" && typeOf(next) === "string" ? respell(json, JSON.parse(next)) : next;
}

export interface PayloadEdit {
  /** The JSON of the new values, by path. Payloads without the path are not changed by it. */
  values: Map<string, string>;
  /** A top-level field to add to the payloads that lack it. Its value is JSON, or else text. */
  added?: { name: string; value: string };
}

export interface Replacement {
  offset: number;
  before: string;
  after: string;
}

/** Returns the parts of a payload that an edit changes, in order. */
export function replacementsOf(payload: string, edit: PayloadEdit, leaves = leavesOf(payload)): Replacement[] {
  const replacements = leaves
    .map((leaf) => ({ offset: leaf.offset, before: leaf.json, after: editedJSON(leaf, edit) }))
    .filter(({ before, after }) => before !== after);
  const { added } = edit;
  if (!added?.name || leaves.length === 0 || !payload.trimStart().startsWith("{")) return replacements;
  const object: object = JSON.parse(withoutBOM(payload));
  const isEmpty = Object.keys(object).length === 0;
  if (Object.hasOwn(object, added.name) || (isEmpty && replacements.length > 0)) return replacements; // "." replaces the whole object
  const value = isJSON(added.value) ? added.value.trim() : JSON.stringify(added.value);
  const member = `${isEmpty ? "" : ","}${JSON.stringify(added.name)}:${value}`;
  return [...replacements, { offset: payload.lastIndexOf("}"), before: "", after: member }];
}

export function replace(payload: string, replacements: Replacement[]): string {
  return replacements.reduceRight((text, r) => text.slice(0, r.offset) + r.after + text.slice(r.offset + r.before.length), payload);
}

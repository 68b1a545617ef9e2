// Edits fields of JSON payloads in place. All other bytes are kept, including integers that JSON.parse would round.

import { type Node, parseTree } from "jsonc-parser";
import { isJSON } from "../viewer/json";

export interface Leaf {
  /** The path as it is shown, such as user.tags[0]. */
  path: string;
  offset: number;
  length: number;
  isString: boolean;
  /** The value as it is edited: a string without its quotes, anything else as JSON. */
  value: string;
}

/** Returns the scalar values and empty containers of a payload, or none if it is not JSON. */
export function leavesOf(payload: string): Leaf[] {
  const leaves: Leaf[] = [];
  const visit = ({ type, children = [], offset, length, value }: Node, path: string) => {
    if (children.length === 0) {
      const isString = type === "string";
      leaves.push({ path: path || ".", offset, length, isString, value: isString ? value : payload.slice(offset, offset + length) });
    }
    for (const [i, child] of children.entries()) {
      const [key, member] = child.children ?? [];
      if (type === "array") visit(child, `${path}[${i}]`);
      else if (key && member) visit(member, pathOf(path, key.value));
    }
  };
  const root = isJSON(payload) && parseTree(payload);
  if (root) visit(root, "");
  return leaves;
}

const pathOf = (parent: string, key: string) =>
  /^[\p{L}\w-]+$/u.test(key) ? `${parent}${parent && "."}${key}` : `${parent}[${JSON.stringify(key)}]`;

export interface PayloadEdit {
  /** New values by path. Payloads without the path are not changed by it. */
  values: Map<string, string>;
  /** A top-level field to add to the payloads that lack it. */
  added?: { name: string; value: string };
}

const toJSON = (value: string, isString: boolean) => (!isString && isJSON(value) ? value.trim() : JSON.stringify(value));

/** Applies an edit. A string stays a string; any other value becomes the JSON that was typed, or else a string. */
export function editPayload(payload: string, { values, added }: PayloadEdit, leaves = leavesOf(payload)): string {
  let text = payload;
  for (const { path, offset, length, isString, value } of [...leaves].reverse()) {
    const next = values.get(path);
    if (next !== undefined && next !== value) text = text.slice(0, offset) + toJSON(next, isString) + text.slice(offset + length);
  }
  if (!added?.name || leaves.length === 0 || !text.trimStart().startsWith("{")) return text;
  const object: object = JSON.parse(text);
  if (Object.hasOwn(object, added.name)) return text;
  const end = text.lastIndexOf("}");
  const member = `${Object.keys(object).length ? "," : ""}${JSON.stringify(added.name)}:${toJSON(added.value, false)}`;
  return text.slice(0, end) + member + text.slice(end);
}

/** Returns the distinct values of each path. */
export function valuesByPath(payloads: Leaf[][]): Map<string, Set<string>> {
  const fields = new Map<string, Set<string>>();
  for (const { path, value } of payloads.flat()) fields.set(path, (fields.get(path) ?? new Set<string>()).add(value));
  return fields;
}

import { afterEach, expect, test, vi } from "vitest";
import type { Task } from "../schema";
import { seeded } from "../testing";
import { Choice, idsOf } from "./choice";

const rows = [..."ABCDE"].map((id) => ({ id, state: "pending", payload: "", result: "" }) as Task);

afterEach(() => void vi.unstubAllGlobals());

test("after any clicks, a change reaches exactly the rows that are checked", async () => {
  // Like a leader of an earlier release, this server ignores the IDs of a search.
  vi.stubGlobal("fetch", async () => Response.json({ tasks: rows, next_cursor: "" }));
  const random = seeded(7);
  let choice = new Choice();
  for (let click = 0; click < 300; click++) {
    const row = rows[random(rows.length)] as Task;
    const wasChecked = choice.has(row);
    if (random(5) > 0) {
      choice = choice.mark([row], !wasChecked);
      expect(choice.has(row)).toBe(!wasChecked);
    } else {
      choice = choice.withAll(!choice.all);
      if (choice.all) expect(rows.every(choice.has)).toBe(true);
    }
    const checked = rows.filter(choice.has);
    expect(await choice.load({ states: ["pending"] }, new AbortController().signal)).toEqual(checked);
    if (choice.all) expect(choice.unchecked.sort()).toEqual(idsOf(rows.filter((t) => !checked.includes(t))));
    expect(choice.isEmpty).toBe(!choice.all && checked.length === 0);
  }
});

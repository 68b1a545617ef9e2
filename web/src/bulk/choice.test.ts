import { expect, test } from "vitest";
import { readFilter } from "../filter";
import type { Task } from "../schema";
import { seeded } from "../testing";
import { Choice } from "./choice";

const filter = readFilter({ path: [], query: new URLSearchParams("where=priority > 3") });

/** Returns the IDs of the rows that a change would reach. */
function reached(choice: Choice, rows: Task[]): string[] {
  const [own, exception = ""] = choice.narrow(filter).where;
  expect(own).toBe("priority > 3");
  const left: string[] = JSON.parse(/^!\(id in (.*)\)$/.exec(exception)?.[1] ?? "[]");
  return (choice.tasks ?? rows).map((t) => t.id).filter((id) => !left.includes(id));
}

test("after any clicks, a change reaches exactly the rows that are checked", () => {
  const random = seeded(7);
  const rows = [..."ABCDE"].map((id) => ({ id }) as Task);
  let choice = new Choice();
  for (let click = 0; click < 1000; click++) {
    const row = rows[random(rows.length)] as Task;
    const wasChecked = choice.has(row);
    if (random(5) > 0) {
      choice = choice.mark([row], !wasChecked);
      expect(choice.has(row)).toBe(!wasChecked);
    } else {
      choice = choice.withAll(!choice.all);
      if (choice.all) expect(rows.every(choice.has)).toBe(true);
    }
    const checked = rows.filter(choice.has).map((t) => t.id);
    expect(reached(choice, rows).sort()).toEqual(checked);
    expect(choice.isEmpty).toBe(!choice.all && checked.length === 0);
  }
});

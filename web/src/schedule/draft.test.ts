import { expect, test } from "vitest";
import type { Schedule } from "../schema";
import { seeded } from "../testing";
import { applyChanges, blank, commandOf, toFields, toSettings } from "./draft";

const withExpression = (expression: string): Schedule => ({ ...blank, spec: { ...blank.spec, expression } });

test("the lines of an expression survive the form", () => {
  const random = seeded(5);
  const lines = ["0 9 * * *", "@every 2w", "30 8 * * friL", "except 2030-01-01", "except *-12-24..*-12-26, 2031-05-01"];
  for (let i = 0; i < 200; i++) {
    const schedule = withExpression(["@daily", ...Array.from({ length: random(4) }, () => lines[random(lines.length)])].join("\n"));
    const fields = toFields(schedule);
    expect(applyChanges(schedule, { "task.kind": "other" }).spec).toEqual(schedule.spec);
    expect(toFields(applyChanges(blank, toSettings(fields, blank)))).toEqual(fields);
  }
});

test("editing the expression keeps dates that were excluded in the meantime", () => {
  const saved = applyChanges(withExpression("0 9 * * *\nexcept *-12-25"), { "spec.expression": "0 10 * * *" });
  expect(saved.spec.expression).toBe("0 10 * * *\nexcept *-12-25");
});

test("a crontab entry shows its command without the variables", () => {
  const shown = (payload: string) => commandOf({ ...blank, task: { kind: "command", payload: btoa(payload) } } as Schedule);
  expect(shown(JSON.stringify({ command: "export A='it'\\''s; b'; export B=/bin; backup --all" }))).toBe("backup --all");
  for (const other of ["", "null", '{"command":[]}']) expect(shown(other)).toBeUndefined();
});

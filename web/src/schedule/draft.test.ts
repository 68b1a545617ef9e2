import { expect, test } from "vitest";
import type { Schedule } from "../schema";
import { seeded } from "../testing";
import { blank, commandOf, toFields, toSettings } from "./draft";

const withExpression = (expression: string): Schedule => ({ ...blank, spec: { ...blank.spec, expression } });

test("the lines of an expression survive the form", () => {
  const random = seeded(5);
  const lines = ["0 9 * * *", "@every 2w", "30 8 * * friL", "except 2030-01-01", "except *-12-24..*-12-26, 2031-05-01"];
  for (let i = 0; i < 200; i++) {
    const schedule = withExpression(["@daily", ...Array.from({ length: random(4) }, () => lines[random(lines.length)])].join("\n"));
    const fields = toFields(schedule);
    expect(toSettings({ ...fields, kind: "other" }, schedule).spec).toEqual(schedule.spec);
    expect(toFields({ ...blank, ...toSettings(fields) })).toEqual(fields);
  }
});

test("an edit keeps what the form does not show", () => {
  const spec = { ...blank.spec, expression: "0 9 * * *\nexcept *-12-25", end_at: "2031-01-01T00:00:00Z" };
  const schedule = { ...blank, spec, task: { ...blank.task, labels: { team: "hr" }, payload: "/w==" } } as Schedule;
  const saved = toSettings({ ...toFields(schedule), expression: "0 10 * * *", kind: "close" }, schedule);
  expect(saved.spec).toEqual({ ...spec, expression: "0 10 * * *\nexcept *-12-25" });
  expect(saved.task).toEqual({ ...schedule.task, kind: "close" });
});

test("a crontab entry shows its command without the variables", () => {
  const shown = (payload: string) => commandOf({ ...blank, task: { kind: "command", payload: btoa(payload) } } as Schedule);
  expect(shown(JSON.stringify({ command: "export A='it'\\''s; b'; export B=/bin; backup --all" }))).toBe("backup --all");
  for (const other of ["", "null", '{"command":[]}']) expect(shown(other)).toBeUndefined();
});

import { expect, test } from "vitest";
import { type Filter, isExpression, payloadValue, readFilter, searchParams, selection, showTasks, states, toSearchText } from "./filter";
import { seeded } from "./testing";
import { resolveRange } from "./time-range";

const parse = (url: string) => readFilter({ path: [], query: new URLSearchParams(url.split("?", 2)[1]) });

test("a filter survives its URL", () => {
  const random = seeded(1);
  const pick = <T>(items: readonly T[]) => items[random(items.length)] as T;
  const text = () => `a${Array.from({ length: 6 }, () => pick([...'?#&=+% "\\/ü🎉'])).join("")}z`;
  for (let i = 0; i < 200; i++) {
    const filter: Filter = {
      ...{ state: pick(states), queue: text(), kind: text(), worker: text(), signal: text(), where: [text(), text()], text: text() },
      ...{ from: text(), to: text(), on: pick(["", "failed", "enqueued"] as const), sort: text() },
    };
    expect(parse(showTasks(filter))).toEqual(filter);
  }
});

test("input is search text unless it looks like an expression", () => {
  const texts = ["4711", "customer=211", "mailbox full", "KeyError: 'name'", "(552, b'full')", "YWJj==", "<b>bold</b>", "failed in mail"];
  expect(texts.filter(isExpression)).toEqual([]);
  const expressions = ["payload.order == 4711", 'age > duration("1h")', 'error.contains("x")', '!("a" in labels)', "has(payload.x)"];
  expect(expressions.filter((e) => !isExpression(e))).toEqual([]);
  expect(toSearchText("payload.user.id=7 labels.customer=211")).toBe("id=7 customer=211");
  expect(['payload.contains("4711")', 'payload.order == "4711"', "payload.order == 4711"].map(payloadValue)).toEqual(Array(3).fill("4711"));
});

test("a list and its bulk actions have the same conditions", () => {
  const filter = parse('?q=a "b"&where=x || y&on=failed');
  const range = { since: "S", until: "U" };
  const times = '(failed_at >= timestamp("S")) && (failure_times.exists(t, (t >= timestamp("S")) && (t < timestamp("U"))))';
  expect(searchParams(filter, range)).toMatchObject({ text: 'a "b"', since: "S", where: `(x || y) && ${times}` });
  expect(selection(filter, range).where).toBe(`(x || y) && (search("a \\"b\\"")) && ${times}`);
});

test("a relative range resolves to a time, and an invalid one is left to the server", () => {
  const now = Date.parse("2026-03-29T10:00:00Z") / 1000;
  expect(resolveRange("1h", "", now)).toEqual({ since: "2026-03-29T09:00:00.000Z", until: "" });
  expect(resolveRange("nonsense", "", now).since).toBe("nonsense");
});

import { h, render } from "preact";
import { expect, test } from "vitest";
import type { Queue } from "../schema";
import { DeadLetterCount } from "./dead-letter-queue";

function shown(dead_letter: string, dead_letter_queue: string) {
  const root = document.createElement("div");
  render(h(DeadLetterCount, { of: { name: "mail", dead_letter, settings: { dead_letter_queue } } as Queue }), root);
  return root.textContent?.trim();
}

test("a queue whose dead letters go to another queue does not show 0", () => {
  expect([shown("0", ""), shown("2", ""), shown("0", "dead"), shown("2", "dead")]).toEqual(["0", "2", "Elsewhere", "2 + elsewhere"]);
});

import { expect, test } from "vitest";
import { shownState } from "./history";

test("the history agrees with the health about a batch that did not succeed", () => {
  expect(shownState("incomplete", { batch_id: "B", outcome: "failed" })).toBe("failed");
  expect(shownState("incomplete", { batch_id: "B", outcome: "cancelled" })).toBe("cancelled");
  expect(shownState("succeeded", { batch_id: "B", outcome: "failed" })).toBe("failed");
  expect(shownState("closed", { batch_id: "B", outcome: "failed" })).toBe("closed");
  expect(shownState("incomplete")).toBe("incomplete");
});

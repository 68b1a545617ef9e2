import { expect, test } from "vitest";
import { failureOf } from "./http";

test("the loss of the leader is reported without the details of its connection", () => {
  const message = "the leader is unreachable: read tcp 127.0.0.1:48384->127.0.0.1:7301: connection reset by peer";
  const failure = failureOf(503, { code: 14, message, reason: "unknown_outcome" }, "");
  expect(failure.message).not.toContain("tcp");
  expect(failure.transient).toBe(true);
});

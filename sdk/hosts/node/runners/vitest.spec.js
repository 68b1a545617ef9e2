import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import suite from "./suite.cjs";

vi.useFakeTimers({ now: new Date("2001-01-01") });

suite({
  describe,
  test,
  beforeEach,
  afterEach,
  expect,
  advance: vi.advanceTimersByTime,
  sdk: await import("@rowlock/sdk"),
  testing: await import("@rowlock/sdk/testing"),
});

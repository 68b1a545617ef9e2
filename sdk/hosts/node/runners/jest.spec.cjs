jest.useFakeTimers({ now: new Date("2001-01-01") });

require("./suite.cjs")({
  describe,
  test,
  beforeEach,
  afterEach,
  expect,
  advance: jest.advanceTimersByTime,
  sdk: require("@rowlock/sdk"),
  testing: require("@rowlock/sdk/testing"),
});

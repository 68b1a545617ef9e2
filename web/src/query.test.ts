import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { outage, useGet, usePoll } from "./query";
import { useTaskSearch } from "./task-search";
import { renderHook, stubFetch } from "./testing";

vi.useFakeTimers();
beforeEach(async () => void (await pass(120))); // ends the previous stream and its backoff

const pass = (seconds: number) => vi.advanceTimersByTimeAsync(seconds * 1000);
const queue = (pending: number) => ({ queue: { pending: String(pending) } });

/** A server whose stream sends only what the test pushes. */
function fakeServer(respond: (signal: AbortSignal) => Response | Promise<Response>) {
  const server = { polls: 0, streams: 0, write: (_text: string) => {}, end: () => {}, respond };
  stubFetch((url, { signal }) => {
    if (url !== "v1/live") {
      server.polls++;
      return server.respond(signal as AbortSignal);
    }
    const body = new ReadableStream({
      start(controller) {
        server.streams++;
        server.end = () => controller.close();
        server.write = (text) => controller.enqueue(new TextEncoder().encode(text));
        signal?.addEventListener("abort", () => controller.error(signal.reason));
      },
    });
    return new Response(body, { headers: { "Content-Type": "text/event-stream" } });
  });
  return server;
}

const event = (answer: unknown, status = 200) => `event: answer\ndata: ${JSON.stringify({ call: 0, status, answer })}\n\n`;
const hang = (signal: AbortSignal) => new Promise<Response>((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));

test("streamed responses appear at once, even after a slow request, and replace polling", async () => {
  const server = fakeServer(() => new Promise((resolve) => setTimeout(() => resolve(Response.json(queue(1))), 4000)));
  const hook = renderHook(() => useGet("queues/{name}", { name: "slow" }, { every: 1000 }));
  await pass(4.1);
  expect(hook.current.data).toEqual(queue(1));
  for (const pending of [2, 3, 4, 5]) {
    server.write(event(queue(pending)));
    await pass(0.1);
    expect(hook.current.data).toEqual(queue(pending));
    await pass(4);
  }
  expect(server.polls).toBe(1);
});

test("a stream that the server ends after some seconds is replaced at once, without polling", async () => {
  const server = fakeServer(() => Response.json(queue(0)));
  const hook = renderHook(() => useGet("queues/{name}", { name: "mounted" }, { every: 1000 }));
  await pass(0.1);
  for (const pending of [1, 2, 3]) {
    expect(server.streams).toBe(pending);
    server.write(event(queue(pending)));
    await pass(3);
    server.end();
    await pass(0.1);
    expect(hook.current.data).toEqual(queue(pending));
  }
  expect(server.polls).toBe(1);
});

test("requests go below a page whose address has no trailing slash", async () => {
  history.replaceState(null, "", "/admin/jobs");
  onTestFinished(() => history.replaceState(null, "", "/"));
  const paths = new Set<string>();
  stubFetch((url) => {
    paths.add(new URL(url, location.href).pathname);
    return Response.json(queue(1));
  });
  renderHook(() => useGet("queues/{name}", { name: "mail" }));
  await pass(0.1);
  expect([...paths]).toEqual(["/admin/jobs/v1/queues/mail", "/admin/jobs/v1/live"]);
});

test("a slow request does not overwrite a newer streamed response", async () => {
  const server = fakeServer(() => new Promise((resolve) => setTimeout(() => resolve(Response.json(queue(1))), 2000)));
  const hook = renderHook(() => useGet("queues/{name}", { name: "race" }));
  await pass(1);
  server.write(event(queue(2)));
  await pass(3);
  expect(hook.current.data).toEqual(queue(2));
});

test("a server that hangs is an outage, dated from its last heartbeat", async () => {
  const server = fakeServer(() => Response.json(queue(1)));
  const hook = renderHook(() => useGet("queues/{name}", { name: "hung" }, { timeout: 8000 }));
  await pass(1);
  server.write(event(queue(1)));
  await pass(5);
  server.write(":\n\n");
  const heartbeat = Date.now() / 1000;
  await pass(0);
  server.respond = hang;
  await pass(21);
  expect(outage.value).toMatchObject({ failure: { unreachable: true }, dataAt: heartbeat });
  expect(hook.current.data).toEqual(queue(1));
  server.respond = () => Response.json(queue(2));
  await pass(11);
  expect(outage.value).toBeUndefined();
  expect(hook.current.data).toEqual(queue(2));
});

test.each([
  ["the same list", false],
  ["a list that Back restores after its query has expired", true],
])("an outage is dated from the paused rows of %s", async (queueName, leave) => {
  const server = fakeServer(() => Response.json({ ...queue(1), tasks: [], next_cursor: "" }));
  const useRows = () => useTaskSearch({ queue: queueName }, true, false);
  const usePage = () => useGet("queues/{name}", { name: queueName }, { every: 1000 });
  renderHook(usePage);
  const loadedAt = Date.now() / 1000;
  const rows = renderHook(useRows);
  await pass(1);
  rows.current.pause();
  await pass(25);
  if (leave) {
    dispatchEvent(new Event("hashchange"));
    rows.unmount();
    await pass(70);
    renderHook(useRows);
    await pass(1);
  }
  server.respond = () => Promise.reject(new TypeError("Failed to fetch"));
  await pass(15);
  expect(outage.value?.dataAt).toBeCloseTo(loadedAt, 0);
});

test("data is dropped when the server rejects the request", async () => {
  const server = fakeServer(() => Response.json(queue(1)));
  const hook = renderHook(() => useGet("queues/{name}", { name: "deleted" }));
  await pass(15);
  server.respond = () => Response.json({ code: 5, message: "no such queue" }, { status: 404 });
  await pass(6);
  expect(hook.current).toMatchObject({ data: undefined, error: { status: 404 } });
  expect(outage.value).toBeUndefined();
});

test("one slow request, as during an election, does not slow down polling", async () => {
  let polls = 0;
  const load = () => new Promise((resolve) => setTimeout(resolve, ++polls === 2 ? 3000 : 0, polls));
  const hook = renderHook(() => usePoll(["election"], load, { every: 1000 }));
  await pass(6.5);
  expect(hook.current.data).toBeGreaterThan(2);
});

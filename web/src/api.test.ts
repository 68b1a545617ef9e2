import { expect, test } from "vitest";
import { buildRequest, get } from "./api";
import { stubFetch } from "./testing";

test("parameters go into the path, then the query or the body", () => {
  expect(buildRequest("get", "tasks/{id}", { id: "a/b", omit_payload: true, stale: false }).url).toBe("v1/tasks/a%2Fb?omit_payload=true");
  expect(buildRequest("post", "queues/{name}:pause", { name: "mail", request_id: "r" })).toEqual({
    method: "POST",
    url: "v1/queues/mail:pause",
    body: { request_id: "r" },
  });
});

test.each(["operations", "operations:count"])("a request to %s has no empty criterion", (route) => {
  const selection = { queue: "", kind: "send", states: [], where: "", keep_dependencies: true };
  const { body } = buildRequest("post", route, { action: "retry", selection });
  expect(body).toEqual({ action: "retry", selection: { kind: "send", keep_dependencies: true } });
});

test.each([
  [502, "<html>Bad Gateway</html>"],
  [200, "<html>Sign in to the proxy</html>"],
  [404, "<html>Not Found</html>"],
  [401, ""],
  [503, '{"message":"no healthy upstream"}'],
  [504, '{"code":504,"message":"timeout"}'],
])("a proxy's %d %s means that the server is unreachable", async (status, body) => {
  stubFetch(() => new Response(body, { status }));
  await expect(get("status", {})).rejects.toMatchObject({ unreachable: true, transient: true });
});

test("an error of the API keeps its message and reason", async () => {
  stubFetch(() => Response.json({ code: 5, status: "NOT_FOUND", message: "no such task", reason: "not_found" }, { status: 404 }));
  await expect(get("tasks/{id}", { id: "x" })).rejects.toMatchObject({ message: "no such task", reason: "not_found", transient: false });
});

// A client whose token has only the enqueuer role.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, it } from "node:test";
import { RowlockError, task } from "@rowlock/sdk";
import { binary, serverForFile } from "./server.ts";

const dir = mkdtempSync(join(tmpdir(), "rowlock-enqueuer-"));
after(() => rmSync(dir, { recursive: true }));
const tokenFile = join(dir, "token");
execFileSync(binary, ["token", "new", "--out", tokenFile], { stdio: "pipe" });
const { server, client: admin } = await serverForFile({
  flags: ["--bootstrap-token-file", tokenFile],
  config: { tokenFile },
});

const send = task("send", (_: undefined) => {});
const isDenied = (e: unknown): boolean => RowlockError.is(e, "denied");

it("an enqueuer enqueues and sees no other task", async () => {
  const own = join(dir, "web");
  const flags = ["--role", "enqueuer", "--out", own, "--addr", server.grpcAddr, "--token-file", tokenFile];
  execFileSync(binary, ["token", "create", "web", ...flags], { stdio: "pipe" });
  const client = server.client({ tokenFile: own });
  after(() => client.close());
  const { id } = await client.enqueue(send, undefined, { unique: "k" });
  assert.equal((await admin.get(id)).state, "pending");
  const duplicate = await client.enqueue(send, undefined, { unique: "k", uniqueMode: "return" });
  assert.deepEqual([duplicate.id, duplicate.existing], ["", true]);
  await assert.rejects(
    client.enqueue(send, undefined, { unique: "k" }),
    (e) => RowlockError.is(e, "conflict") && e.existingId === undefined,
  );
  await assert.rejects(client.enqueue(send, undefined, { unique: "k", uniqueMode: "replace" }), isDenied);
  await assert.rejects(client.wait(id), isDenied);

  // Concurrent calls share a request, but a denial fails only its own call.
  const calls = [
    client.enqueue(send, undefined),
    client.enqueue(send, undefined, { unique: "k", uniqueMode: "replace" }),
    client.enqueue(send, undefined),
  ];
  const outcomes = (await Promise.allSettled(calls)).map((r) => (r.status === "rejected" ? r.reason.code : "enqueued"));
  assert.deepEqual(outcomes, ["enqueued", "denied", "enqueued"]);
});

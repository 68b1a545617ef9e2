import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { type Client, type ClientConfig, RowlockError, schedule, task } from "@rowlock/sdk";
import { binary, Server } from "./server.ts";

describe("a server with TLS and tokens", { timeout: 60_000 }, () => {
  const dir = mkdtempSync(join(tmpdir(), "rowlock-tls-"));
  const file = (name: string): string => join(dir, name);
  const rowlock = (...args: string[]): void => void execFileSync(binary, args, { cwd: dir, stdio: "pipe" });
  const tls = { ca: file("ca/ca.pem"), cert: file("app.pem"), key: file("app.key") };
  const clients: Client[] = [];
  let server: Server;
  const connect = (config: ClientConfig): Client => {
    const client = server.client({ retryFor: "5s", ...config });
    clients.push(client);
    return client;
  };
  const refused = (config: ClientConfig, message: RegExp) =>
    assert.rejects(connect(config).enqueue("x"), (e) => RowlockError.is(e, "denied") && message.test(e.message));

  before(async () => {
    rowlock("cert", "init", "--dir", "ca");
    rowlock("cert", "issue", "--ca", "ca", "--member", "--name", "server", "--host", "127.0.0.1");
    rowlock("cert", "issue", "--ca", "ca", "--name", "app");
    rowlock("token", "new", "--out", "token");
    const flags = [
      "--tls-cert",
      file("server.pem"),
      "--tls-key",
      file("server.key"),
      "--tls-ca",
      tls.ca,
      "--tls-require-client-cert",
    ];
    server = await Server.start(...flags, "--bootstrap-token-file", file("token"));
  });
  after(async () => {
    for (const client of clients) client.close();
    await server?.stop();
    rmSync(dir, { recursive: true });
  });

  it("names the schedule that a worker's token may not declare", async () => {
    const admin = connect({ tls, tokenFile: file("token") });
    const grants = [{ role: "worker", queues: ["*"] }];
    const { secret } = await admin.call<{ secret: string }>("POST", "/tokens", { name: "app", grants });
    const report = task("report", () => {});
    await assert.rejects(
      connect({ tls, token: secret }).work(report, { schedules: [schedule("nightly", "@daily", report.of())] }),
      (e) => RowlockError.is(e, "denied") && /^schedule "nightly" cannot be declared .*operator role/.test(e.message),
    );
  });

  it("takes clients with a certificate and a token, and their workers", async () => {
    const hello = task("hello", () => "Hello");
    for (const config of [
      { tls, tokenFile: file("token") },
      { tls, token: async () => readFileSync(file("token"), "utf8").trim() },
      {
        tls: {
          ca: readFileSync(tls.ca, "utf8"),
          cert: readFileSync(tls.cert, "utf8"),
          key: readFileSync(tls.key, "utf8"),
        },
        tokenFile: file("token"),
      },
    ]) {
      const client = connect(config);
      const receipt = await client.enqueue(hello);
      assert.equal(await client.worker(hello, { maxTasks: 1, stopOn: [] }).run(), "enough");
      assert.equal(await client.result(receipt), "Hello");
    }
  });

  it("says at once what others lack", async () => {
    const tokenFile = file("token");
    await refused({ tls }, /token/);
    await refused({ tls, token: "wrong" }, /token/);
    await refused({ tls: { ca: tls.ca }, tokenFile }, /client('s)? certificate/);
    await refused({ tokenFile }, /certificate .* is refused .*tls\.ca/);
    await refused({ addrs: server.url.replace("https", "http"), token: () => "x" }, /TLS|HTTPS/);
    const worker = connect({ tls, token: "wrong" }).worker(
      task("x", () => {}),
      { stopOn: [] },
    );
    await assert.rejects(worker.run(), (e) => RowlockError.is(e, "denied"));
  });

  it("lets a watch continue with the next token, until that is revoked too", async () => {
    const admin = connect({ tls, tokenFile: file("token") });
    const create = async (name: string) => {
      const body = { name, grants: [{ role: "viewer" }] };
      return (await admin.call<{ secret: string }>("POST", "/tokens", body)).secret;
    };
    const revoke = (name: string) => admin.call("DELETE", `/tokens/${name}`);
    const tokens = [await create("first"), await create("second")];
    let streams = 0;
    const token = () => tokens[Math.min(streams++, 1)] ?? "";
    const watching = async () => {
      const revoked = new Set<string>();
      const onPosition = () => {
        const name = streams === 1 ? "first" : "second";
        if (!revoked.has(name)) void revoke(name);
        revoked.add(name);
      };
      for await (const _ of connect({ tls, token }).watch({ queue: "unused", onPosition }));
    };
    await assert.rejects(watching(), (e) => RowlockError.is(e, "denied") && /unknown token/.test(e.message));
    assert.equal(streams, 3);
  });

  it("is asked with the new token when the file has changed", async () => {
    const tokenFile = file("changing");
    writeFileSync(tokenFile, "wrong\n");
    const client = connect({ tls, tokenFile });
    await assert.rejects(client.enqueue("x"), (e) => RowlockError.is(e, "denied"));
    writeFileSync(tokenFile, readFileSync(file("token")));
    await client.enqueue("x");
  });
});

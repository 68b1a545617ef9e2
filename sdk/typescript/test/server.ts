import { type ChildProcess, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Client, type ClientConfig } from "@rowlock/sdk";

/** The server binary. */
export const binary = process.env.ROWLOCK_BINARY ?? fileURLToPath(new URL("../../../bin/rowlock", import.meta.url));

/** A real server that can be killed and restarted with the same data and ports. */
export class Server {
  readonly dir = mkdtempSync(join(tmpdir(), "rowlock-sdk-"));
  #process: ChildProcess | undefined;
  private readonly ports: number[];
  private readonly flags: string[];
  private readonly command: string;

  private constructor(ports: number[], flags: string[], command = "dev") {
    this.ports = ports;
    this.flags = flags;
    this.command = command;
  }

  static async start(...flags: string[]): Promise<Server> {
    for (;;) {
      const server = new Server([await freePort(), await freePort(), await freePort()], flags);
      try {
        await server.start();
        return server;
      } catch (e) {
        await server.stop();
        if (!String(e).includes("address already in use")) throw e; // taken by a concurrent test
      }
    }
  }

  /** Starts the members of a cluster. */
  static async cluster(size: number, ...flags: string[]): Promise<Server[]> {
    const ports: number[][] = [];
    while (ports.length < size) ports.push([await freePort(), await freePort(), await freePort()]);
    const join = ["--join", ports.map(([api]) => `127.0.0.1:${api}`).join(), "--bootstrap-expect", String(size)];
    const members = ports.map(
      (own, i) => new Server(own, ["--node-id", `n${i}`, "--advertise-host", "127.0.0.1", ...join, ...flags], "server"),
    );
    try {
      await Promise.all(members.map((m) => m.start()));
      return members;
    } catch (e) {
      await Promise.all(members.map((m) => m.stop()));
      if (!String(e).includes("address already in use")) throw e;
      return Server.cluster(size, ...flags);
    }
  }

  get url(): string {
    return `${this.flags.includes("--tls-cert") ? "https" : "http"}://127.0.0.1:${this.ports[1]}`;
  }

  get grpcAddr(): string {
    return `127.0.0.1:${this.ports[0]}`;
  }

  /** Returns a client that logs nothing. */
  client(config: ClientConfig = {}): Client {
    return new Client({ addrs: this.url, logger: null, ...config });
  }

  async start(): Promise<void> {
    const [api, http, raft] = this.ports.map((port) => `127.0.0.1:${port}`);
    const log = openSync(join(this.dir, "log"), "a");
    const args = [
      this.command,
      "--data-dir",
      join(this.dir, "data"),
      "--api-addr",
      `${api}`,
      "--http-addr",
      `${http}`,
      "--raft-addr",
      `${raft}`,
    ];
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("ROWLOCK_")));
    const child = spawn(binary, [...args, ...this.flags], { env, stdio: ["ignore", log, log] });
    this.#process = child;
    const failure = once(child, "error").then(([e]) => e as Error);
    for (;;) {
      const ready = readFileSync(join(this.dir, "log"), "utf8")
        .split("\n")
        .filter((line) => line.includes('"msg":"ready"'));
      if (ready.some((line) => line.includes(`"http":"${http}"`)) && ready.length > this.#starts) break;
      const end = await Promise.race([pause(10), failure]);
      if (end || child.exitCode !== null || child.signalCode !== null)
        throw new Error(`${binary} doesn't start: ${end ?? readFileSync(join(this.dir, "log"), "utf8")}`);
    }
    this.#starts++;
  }
  #starts = 0;

  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    const child = this.#process;
    if (!child || child.exitCode !== null || child.signalCode !== null) return;
    const end = once(child, "exit");
    child.kill(signal);
    await end;
  }

  async stop(): Promise<void> {
    await this.kill();
    rmSync(this.dir, { recursive: true, force: true });
  }
}

/** Starts a server and a client that last until the file's tests have ended. Await it before the file declares its first test. */
export async function serverForFile(options: { flags?: string[]; config?: ClientConfig; maxLevel?: number } = {}) {
  const { flags = [], maxLevel } = options;
  // The development server has no limit for its feature level.
  const [member] = maxLevel ? await Server.cluster(1, "--max-feature-level", String(maxLevel), ...flags) : [];
  const server = member ?? (await Server.start(...flags));
  const client = server.client(options.config);
  after(async () => {
    client.close();
    await server.stop();
  });
  return { server, client };
}

/**
 * Returns a free port, within ROWLOCK_TEST_PORTS if that is set. Nobody else gets it while a server that has it is down. The
 * default range is below the ephemeral ports, and this process holds the UDP port with the same number, which the tests of both
 * SDKs treat as a reservation.
 */
export async function freePort(): Promise<number> {
  const [first = 0, last = 0] = (process.env.ROWLOCK_TEST_PORTS ?? "20000-32000").split("-").map(Number);
  for (let tries = 0; ; tries++) {
    const port = first + Math.floor(Math.random() * (last - first + 1));
    const reservation = createSocket("udp4").unref();
    const server = createServer();
    try {
      await once(reservation.bind(port, "127.0.0.1"), "listening");
      await once(server.listen(port, "127.0.0.1"), "listening");
    } catch (e) {
      reservation.close();
      if (tries < 100) continue;
      throw e;
    }
    server.close();
    return port;
  }
}

/** Lets another worker lease the only task of a queue, and crash. */
export async function crash(client: Client, queue: string): Promise<void> {
  const { session_id } = await client.call("POST", "/sessions", {
    worker: { worker_id: queue, queues: [{ queue }] },
  });
  const path = `/sessions/${session_id}:exchange`;
  type Leased = { tasks: [{ id: string; token: string }] };
  const [{ id, token }] = (await client.call<Leased>("POST", path, { max_tasks: 1, wait_seconds: 10 })).tasks;
  await client.call("POST", path, { outcomes: [{ task_id: id, token, crashed: "killed" }] });
}

// Runs the interpreter for test/steps/steprules. With queues as its argument, it is a worker. Otherwise it prints a port, on which it performs
// the operator's actions in the test double.
import { type AddressInfo, createServer } from "node:net";
import { createInterface } from "node:readline";
import { Client, RowlockError } from "@rowlock/sdk";
import { TestClient } from "@rowlock/sdk/testing";
import { backoff, type Job, job } from "./step-rules-handler.ts";

interface Request {
  do: string;
  job: Job;
  max_attempts: number;
  timeout?: number;
  name?: string;
  child?: string;
  payload?: string;
  id?: string;
  ms?: number;
}

/** What the client's calls return. */
type Receipt = Partial<
  Record<"id" | "newId", string> & Record<"queued" | "duplicate" | "started", boolean> & { error: unknown }
>;

/** Each task has a test double of its own. They are by ledger. */
const runs = new Map<string, { client: TestClient; id: string }>();

async function change(client: TestClient, id: string, request: Request): Promise<Receipt | undefined> {
  const { name = "", payload, ms = 0 } = request;
  const options = { maxAttempts: request.max_attempts, timeout: request.timeout, backoff };
  switch (request.do) {
    case "enqueue":
      return client.enqueue(job, request.job, options);
    case "run":
      return void (await client.run(job, { throwErrors: false }));
    case "advance":
      return void client.advance(ms);
    case "signal":
      return client.signal(id, name, payload);
    case "send":
      return client.send(id, name, payload, { messageId: request.id ?? payload });
    case "send_or_start":
      return client.send(job.of(request.job, { ...options, unique: "key" }), name, payload);
    case "cancel":
      return (await client.cancel([id], { grace: request.ms }))[0];
    case "retry":
      return (await client.retry([id], { unfinishedOnly: false }))[0];
    case "only_step":
      return client.retryOnlyStep(id, name, { signals: "keep", unfinishedOnly: false });
    case "from_step":
      return client.retryFromStep(id, name, { signals: "keep", unfinishedOnly: false });
    default:
      throw new Error(`unknown action ${request.do}`);
  }
}

async function perform(request: Request): Promise<object> {
  const run = runs.get(request.job.ledger) ?? { client: new TestClient(), id: "" };
  runs.set(request.job.ledger, run);
  const id = request.child ? (await run.client.steps(run.id)).find((s) => s.name === request.child)?.childId : run.id;
  if (id === undefined) return {};
  if (request.do === "status") {
    const t = await run.client.get(id);
    return {
      state: t.state,
      reason: t.reason,
      error: t.errors.at(-1)?.message,
      waiting_for: t.waitingFor,
      missed_steps: t.missedSteps,
    };
  }
  if (request.do === "checkpoint") {
    const entries = await run.client.steps(id);
    return { result: entries.find((e) => e.kind === "checkpoint" && e.name === request.name)?.value ?? "" };
  }
  const receipt = (await change(run.client, id, request)) ?? {};
  if (receipt.error) throw receipt.error;
  if (!request.child) run.id = receipt.newId || receipt.id || run.id;
  return { result: (["queued", "duplicate", "started"] as const).find((flag) => receipt[flag]) };
}

function replyOf(e: unknown): object {
  const isRefusal = RowlockError.is(e) && e.code !== "invalid";
  return { result: isRefusal ? "refused" : "crashed", error: e instanceof Error ? e.stack : String(e) };
}

const queues = process.argv[2];
if (queues) void new Client().work(job, { queues, concurrency: 64 });
else {
  const server = createServer((socket) => {
    createInterface(socket).once("line", (line) => {
      void perform(JSON.parse(line) as Request)
        .catch(replyOf)
        .then((reply) => socket.end(JSON.stringify(reply)));
    });
  });
  server.listen(0, "127.0.0.1", () => console.log(String((server.address() as AddressInfo).port)));
}

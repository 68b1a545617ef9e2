// Runs the examples of durable steps on three members, while their workers and the leader are killed.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { it, type TestContext } from "node:test";
import { fileURLToPath } from "node:url";
import { Client, type StepInfo, type TaskInfo } from "@rowlock/sdk";
import { Server } from "./server.ts";

interface Example {
  queue: string;
  /** The first two runs are killed after this many side effects, which the examples print to standard error. */
  killAfter: number;
  output: RegExp;
  /** The distinct side effects of all runs. */
  effects: number;
  /** Returns the side effects that an entry records as done. */
  recorded(entry: StepInfo, t: TaskInfo): string[];
}

const EXAMPLES: Record<string, Example> = {
  export: {
    queue: "exports",
    killAfter: 4,
    output: /^exported 200 rows$/m,
    effects: 20,
    recorded: ({ revision = 0 }) => Array.from({ length: revision }, (_, page) => `write after ${10 * page}`),
  },
  approval: {
    queue: "refunds",
    killAfter: 1,
    output: /^ada was first\nbob was second\n(rowlock: .*\n)*approved by ada$/m,
    effects: 2,
    recorded: ({ name }, { id }) => (name === "ask" ? ["ask about order 7"] : name === "pay" ? [`pay ${id}/pay`] : []),
  },
  crawl: {
    queue: "pages",
    killAfter: 6,
    output: /^crawled 40 pages$/m,
    effects: 40,
    recorded: ({ kind }, { payload }) => (kind === "step" ? [`fetch ${payload}`] : []),
  },
};

/** Runs an example, and calls back with the number of its side effects so far. It is killed if that returns true. */
async function run(t: TestContext, name: string, urls: string, kill: (count: number) => boolean) {
  const program = fileURLToPath(new URL(`../examples/${name}.ts`, import.meta.url));
  const child = spawn(process.execPath, [program], { env: { ...process.env, ROWLOCK_URL: urls } });
  t.after(() => child.kill("SIGKILL"));
  const [output, closed] = [text(child.stdout), once(child, "close")];
  const effects: string[] = [];
  const log: string[] = [];
  for await (const line of createInterface(child.stderr)) {
    if (!/^(write|ask|pay|fetch) /.test(line)) log.push(line);
    else if (kill(effects.push(line))) child.kill("SIGKILL");
  }
  const [code] = await closed;
  assert.ok(!code, log.join("\n"));
  return { effects, output: await output };
}

it("the examples of steps survive the deaths of workers and the leader", { timeout: 180_000 }, async (t) => {
  const members = await Server.cluster(3, "--session-ttl", "3s");
  t.after(() => Promise.all(members.map((m) => m.stop())));
  const urls = members.map((m) => m.url);
  const client = new Client({ addrs: urls, logger: null });
  t.after(() => client.close());

  let leaderKilled: Promise<void> | undefined;
  const killLeader = async (): Promise<void> => {
    const { leader_id } = await client.call<{ leader_id: string }>("GET", "/status");
    await (leader_id ? members[Number(leader_id.slice(1))]?.kill() : killLeader());
  };
  const tasksOf = async (queue: string): Promise<TaskInfo[]> => {
    const tasks: TaskInfo[] = [];
    for (const states of [undefined, ["completed"] as const])
      for await (const task of client.list({ queue, states })) tasks.push(task);
    return tasks;
  };

  const survive = async ([name, example]: [string, Example]): Promise<void> => {
    await client.queues.set(example.queue, { maxWorkerDeaths: 100 }); // on a busy machine, sessions also expire
    const recorded = new Set<string>();
    const all = new Set<string>();
    for (const round of [1, 2, 3]) {
      const { effects, output } = await run(t, name, urls.join(), (count) => {
        if (name === "export" && round === 3) leaderKilled ??= killLeader();
        return round < 3 && count >= example.killAfter;
      });
      assert.deepEqual(
        effects.filter((effect) => recorded.has(effect)),
        [],
        `recorded steps of ${name} ran again`,
      );
      for (const effect of effects) all.add(effect);
      for (const task of await tasksOf(example.queue)) {
        for (const entry of await client.steps(task.id))
          for (const effect of example.recorded(entry, task)) recorded.add(effect);
      }
      if (round === 3) assert.match(output, example.output);
    }
    assert.deepEqual([all.size, recorded], [example.effects, all]);
  };
  await Promise.all(Object.entries(EXAMPLES).map(survive));
  assert.ok(leaderKilled);
  await leaderKilled;
  assert.equal((await tasksOf("pages")).length, 40, "each child is created once");
});

import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { after } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import type { Client } from "@rowlock/sdk";

const programs = new Set<ChildProcess>();
after(() => {
  for (const p of programs) p.kill("SIGKILL");
});

/** Starts a program from test/programs. It is killed when the tests end. */
export function startProgram(name: string, url: string, queue: string, flags: string[] = []): ChildProcess {
  const file = fileURLToPath(new URL(`./programs/${name}.mjs`, import.meta.url));
  const child = spawn(process.execPath, [...flags, file, queue], {
    env: { ...process.env, ROWLOCK_URL: url },
    stdio: ["ignore", "pipe", "inherit"],
  });
  programs.add(child);
  child.on("exit", () => programs.delete(child));
  return child;
}

/** Polls until a condition holds. The test's timeout bounds the wait. */
export async function until(condition: () => unknown): Promise<void> {
  while (!(await condition())) await pause(20);
}

/** Waits until a task has reported progress, which implies that the server knows it has started. */
export async function progressOf(client: Client, id: string): Promise<void> {
  while (!(await client.get(id)).progress) await pause(20);
}

export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    // An orphan stays a zombie in a container without an init process.
    return process.platform !== "linux" || !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return false;
  }
}

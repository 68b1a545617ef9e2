// Reads a task's output: the end, live, for the page, or all of it for a download.

import { useMemo, useRef } from "preact/hooks";
import { get } from "../api";
import { useGet, usePoll } from "../query";
import type { OutputChunk, Task } from "../schema";
import { type Run, toRuns } from "./log";

interface Tail {
  position: string;
  chunks: OutputChunk[];
  /** Whether there is more output before the chunks. */
  truncated: boolean;
  /** Members that did not respond. */
  missing: string[];
}

export type Output = Omit<Tail, "chunks"> & { runs: Run[] };

/** The number of base64 characters that the page keeps. */
const maxKept = 512 << 10;

async function extend(id: string, known: Tail | undefined, signal: AbortSignal): Promise<Tail> {
  const after = known?.position;
  const page = await get("tasks/{id}/output", after ? { id, after } : { id, last: true, limit_bytes: 256 << 10 }, signal);
  const chunks = after ? [...known.chunks, ...page.chunks] : page.chunks;
  let size = chunks.reduce((sum, c) => sum + c.data.length, 0);
  let skip = 0;
  for (; size > maxKept && skip < chunks.length - 1; skip++) size -= chunks[skip]?.data.length ?? 0;
  const truncated = skip > 0 || (after ? known.truncated : page.more);
  const tail = { position: page.position, chunks: chunks.slice(skip), truncated, missing: page.missing_members };
  return after && page.more ? extend(id, tail, signal) : tail;
}

/** Returns undefined while there is no output. The live stream reports the end position, and only what is new is requested. */
export function useOutput(task: Task): Output | undefined {
  const { id } = task;
  const readable = !task.redacted && task.started_at !== undefined;
  const every = task.state === "running" ? 1000 : 5000;
  const end = useGet("tasks/{id}/output", readable ? { id, last: true, limit_bytes: 1 } : null, { every, keep: 0 }).data;
  const known = useRef<Tail | undefined>(undefined);
  const load = async (signal: AbortSignal) => {
    if (!known.current || known.current.position !== end?.position) known.current = await extend(id, known.current, signal);
    return known.current;
  };
  const tail = usePoll(end?.chunks.length ? ["output", id] : null, load, { every: 500 }).data;
  return useMemo(() => tail && { ...tail, runs: toRuns(tail.chunks) }, [tail]);
}

export async function readAllOutput(id: string): Promise<Run[]> {
  const chunks: OutputChunk[] = [];
  for (let page = { position: "", more: true }; page.more;) {
    const next = await get("tasks/{id}/output", { id, after: page.position });
    chunks.push(...next.chunks);
    page = next;
  }
  return toRuns(chunks);
}

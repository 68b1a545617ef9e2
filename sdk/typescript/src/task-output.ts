// Reads what the handlers of a task have written to its output.
import { fromApi, part, query } from "./api.js";
import type { ApiClient } from "./api-client.js";
import { outputSubject } from "./codec.js";
import { sleep } from "./duration.js";
import { hasEnded, type State } from "./info.js";
import { idOf, type TaskRef } from "./task-ref.js";
import { optionCheck } from "./unknown-options.js";

/** A chunk of an attempt's output. A line can continue in the next chunk. */
export interface TaskOutput {
  at: Date;
  attempt: number;
  token: string;
  text: string;
  /** The number of bytes dropped before this chunk. */
  droppedBytes: number;
}

/** The options of `Client.output`. */
export interface OutputOptions {
  attempt?: number;
  follow?: boolean;
  signal?: AbortSignal;
}

interface ApiPage {
  chunks: { task_id: string; data: string }[];
  position: string;
  more: boolean;
  state: State;
}

/** The pause between the reads of a follower, in milliseconds. */
const FOLLOW_PAUSE = 500;
/** Output can arrive after the outcome, so a follower reads this many more times once the task has ended. */
const READS_AFTER_END = 4;

const checkOptions = optionCheck<OutputOptions>("output", { attempt: true, follow: true, signal: true });

/** Implements `Client.output`. */
export async function* readOutput(
  client: ApiClient,
  task: TaskRef,
  options: OutputOptions,
): AsyncGenerator<TaskOutput, void, undefined> {
  checkOptions(options);
  const { attempt, follow, signal } = options;
  let after: string | undefined;
  let readsAfterEnd = 0;
  while (!signal?.aborted) {
    const path = `/tasks/${part(idOf(task))}/output${query({ attempt, after })}`;
    const page = await client.call<ApiPage>("GET", path, undefined, { signal });
    for (const { task_id, data, ...fields } of page.chunks) {
      const bytes = await client.codec.decode(outputSubject(task_id), Buffer.from(data, "base64"));
      yield { ...fromApi(fields), text: Buffer.from(bytes).toString() } as TaskOutput;
    }
    after = page.position || after;
    if (page.more) continue;

    if (hasEnded(page.state)) readsAfterEnd++;
    if (!follow || readsAfterEnd > READS_AFTER_END) return;
    await sleep(FOLLOW_PAUSE, signal);
  }
}

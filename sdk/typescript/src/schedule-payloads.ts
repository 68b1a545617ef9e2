import { part } from "./api.js";
import type { ApiClient } from "./api-client.js";
import { type Codec, payloadSubject } from "./codec.js";
import { headerOf } from "./keyring.js";

type Template = { kind?: string; payload?: string } | null | undefined;

/** The parts of a schedule, in the API's form, that contain tasks. */
interface Templates {
  task?: Template;
  workflow?: { tasks?: Template[] } | null;
  batch?: { on_success?: Template; on_death?: Template; on_complete?: Template; tasks?: Template[] } | null;
}

function listOf({ task, workflow, batch }: Templates): Template[] {
  const callbacks = [batch?.on_success, batch?.on_death, batch?.on_complete];
  return [task, ...callbacks, ...(workflow?.tasks ?? []), ...(batch?.tasks ?? [])];
}

const payloadOf = (t: Template) => Buffer.from(t?.payload ?? "", "base64");

/** Returns a payload as it was before encoding, or undefined if the codec cannot read it. */
async function plainOf(codec: Codec, t: Template): Promise<Buffer | undefined> {
  try {
    return Buffer.from(await codec.decode(payloadSubject(t?.kind ?? ""), payloadOf(t)));
  } catch {
    return undefined;
  }
}

/** Reuses the stored encoding of a schedule's unchanged payloads. A random nonce would otherwise make every put a change. */
export async function keepEncoding(
  client: ApiClient,
  name: string,
  schedule: Templates,
  signal: AbortSignal | undefined,
): Promise<void> {
  const tasks = listOf(schedule);
  const plain = await Promise.all(tasks.map((t) => (t?.payload ? plainOf(client.codec, t) : undefined)));
  if (!plain.some((bytes, i) => bytes && !bytes.equals(payloadOf(tasks[i])))) return;
  // If the schedule cannot be read, it is new, or the put reports the error.
  const response = await client
    .call<{ schedule: Templates }>("GET", `/schedules/${part(name)}`, undefined, { signal })
    .catch(() => undefined);
  for (const [i, old] of listOf(response?.schedule ?? {}).entries()) {
    const [task, bytes] = [tasks[i], plain[i]];
    if (!task || !bytes || !old?.payload || old.kind !== task.kind) continue;
    const sameKey = headerOf(payloadOf(old)) === headerOf(payloadOf(task));
    if (sameKey && (await plainOf(client.codec, old))?.equals(bytes)) task.payload = old.payload;
  }
}

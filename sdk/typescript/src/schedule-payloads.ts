import { part } from "./api.js";
import type { ApiClient } from "./api-client.js";
import { type Codec, payloadSubject } from "./codec.js";
import { headerOf } from "./keyring.js";
import { HINTS_SUBJECT, splitLabels } from "./values/hints.js";

type Template = { kind?: string; payload?: string; labels?: Record<string, string> } | null | undefined;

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

/** Reports whether two tasks have the same type hints, encrypted with the same key. */
async function haveSameSealedHints(codec: Codec, a: Template, b: Template): Promise<boolean> {
  const sealedOf = (t: Template): Buffer => Buffer.from(splitLabels(t?.labels).hints, "base64");
  const header = headerOf(sealedOf(a));
  if (!header || header !== headerOf(sealedOf(b))) return false;
  const open = async (t: Template): Promise<Uint8Array> => codec.decode(HINTS_SUBJECT, sealedOf(t));
  return Promise.all([open(a), open(b)]).then(
    (plain) => Buffer.compare(...plain) === 0,
    () => false,
  );
}

/** Reuses the stored encoding of a schedule's unchanged payloads and hints. A random nonce would otherwise make every put a change. */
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
    if (!(await haveSameSealedHints(client.codec, task, old))) continue;
    const ofOld = splitLabels(old.labels).labels;
    const hints = Object.entries(old.labels ?? {}).filter(([label]) => !Object.hasOwn(ofOld, label));
    task.labels = { ...task.labels, ...Object.fromEntries(hints) };
  }
}

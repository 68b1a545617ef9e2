import { type Codec, payloadSubject } from "./codec.js";
import { headerOf } from "./keyring.js";
import type { ApiTemplate, Templates } from "./schedule-definition.js";
import { HINTS_SUBJECT, hintLabelsOf, splitLabels } from "./values/hints.js";

type Template = ApiTemplate | null | undefined;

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
export async function keepEncoding(codec: Codec, schedule: Templates, read: () => Promise<Templates>): Promise<void> {
  const tasks = listOf(schedule);
  const plain = await Promise.all(tasks.map((t) => (t?.payload ? plainOf(codec, t) : undefined)));
  if (!plain.some((bytes, i) => bytes && !bytes.equals(payloadOf(tasks[i])))) return;
  // If the schedule cannot be read, it is new, or the write reports the error.
  const stored = await read().catch(() => ({}));
  for (const [i, old] of listOf(stored).entries()) {
    const [task, bytes] = [tasks[i], plain[i]];
    if (!task || !bytes || !old?.payload || old.kind !== task.kind) continue;
    const sameKey = headerOf(payloadOf(old)) === headerOf(payloadOf(task));
    if (sameKey && (await plainOf(codec, old))?.equals(bytes)) task.payload = old.payload;
    if (!(await haveSameSealedHints(codec, task, old))) continue;
    task.labels = { ...task.labels, ...hintLabelsOf(old.labels) };
  }
}

import type { Entry, Page } from "./store.js";

const MAX_BYTES = 64 << 20;
/** An estimate for an entry's object, times and other small fields. */
const ENTRY_BYTES = 400;

interface Copy {
  version: string;
  entries: Entry[];
  bytes: number;
}

/** A worker's copies of journals, exactly as it read them, so that a resume reads only what has changed. */
export class JournalCache {
  /** By task ID, the least recently used first. */
  readonly #copies = new Map<string, Copy>();
  #bytes = 0;

  constructor(private readonly maxBytes = MAX_BYTES) {}

  /** Returns the whole journal of a task. `readPage` sends a ReadJournal request. */
  async read(id: string, readPage: (after: number, since?: string) => Promise<Page>): Promise<Page> {
    const copy = this.#copies.get(id);
    const first = await readPage(0, copy?.version);
    const changed = first.entries ?? [];
    const unchanged = first.unchanged ?? [];
    for (let page = first; page.more;) {
      page = await readPage(changed.at(-1)?.number ?? 0, copy?.version);
      for (const e of page.entries ?? []) changed.push(e);
    }
    const entries = merge(copy?.entries ?? [], unchanged, changed);
    this.drop(id);
    if (first.version) this.#keep(id, { version: first.version, entries, bytes: entries.reduce(addSize, 0) });
    return { entries, iterations: first.iterations ?? {} };
  }

  drop(id: string): void {
    this.#bytes -= this.#copies.get(id)?.bytes ?? 0;
    this.#copies.delete(id);
  }

  #keep(id: string, copy: Copy): void {
    if (copy.bytes > this.maxBytes) return;
    this.#copies.set(id, copy);
    this.#bytes += copy.bytes;
    for (const oldest of this.#copies.keys()) {
      if (this.#bytes <= this.maxBytes) break;
      this.drop(oldest);
    }
  }
}

/** Returns the changed entries and the cached ones in the ranges. All lists are in ascending order. */
function merge(cached: Entry[], ranges: NonNullable<Page["unchanged"]>, changed: Entry[]): Entry[] {
  const entries: Entry[] = [];
  let range = 0;
  let next = 0;
  for (const e of cached) {
    while (range < ranges.length && (ranges[range]?.last ?? 0) < e.number) range++;
    if (range === ranges.length) break;
    while (next < changed.length && (changed[next] as Entry).number <= e.number) entries.push(changed[next++] as Entry);
    if ((ranges[range]?.first ?? 0) <= e.number && entries.at(-1)?.number !== e.number) entries.push(e);
  }
  return entries.concat(changed.slice(next));
}

/** Keeps a decoded value with its entry, unless `addSize` would undercount it: if it is omitted, or the codec has shrunk it. */
export function keepPlain(entry: Entry, plain: Uint8Array): void {
  if (plain.length <= (entry.value?.length ?? 0)) entry.plain = plain;
}

/** A value counts twice, because an entry also keeps its decoded form. */
function addSize(sum: number, { name, value = "", error = "", error_detail = "" }: Entry): number {
  return sum + ENTRY_BYTES + name.length + 2 * value.length + error.length + error_detail.length;
}

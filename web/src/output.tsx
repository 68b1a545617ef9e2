// What a task's attempts wrote, live while they run.

import { useEffect, useRef } from "preact/hooks";
import { get } from "./api";
import { plainText, plural } from "./format";
import { usePoll } from "./query";
import type { OutputChunk, Task } from "./schema";
import { dateTime } from "./time";
import { CopyButton, encrypted, Panel } from "./ui/basics";
import "./output.css";

/** What is there of one attempt, or of one of its leases. */
interface Attempt {
  key: string;
  attempt: number;
  at: string | undefined;
  text: string;
  locked: boolean;
}

interface Written {
  id: string;
  position: string;
  chunks: OutputChunk[];
  cut: boolean; // there is more before them
  missing: string[];
}

/** How many base64 characters of the end are shown: a browser lays out more only slowly. */
const most = 512 << 10;

/** Reads what is new since before. The server tells when the end is another; what lies between is asked for once. */
async function read(id: string, before: Written, signal: AbortSignal): Promise<Written> {
  const first = before.id !== id || !before.position;
  const query = first ? { last: true, limit_bytes: 256 << 10 } : { after: before.position };
  const answer = await get("tasks/{id}/output", { id, ...query }, signal);
  const chunks = first ? answer.chunks : [...before.chunks, ...answer.chunks];
  let size = chunks.reduce((sum, c) => sum + c.data.length, 0);
  let skip = 0;
  for (; size > most && skip < chunks.length - 1; skip++) size -= chunks[skip]?.data.length ?? 0;
  const now = {
    id,
    position: answer.position,
    chunks: chunks.slice(skip),
    cut: skip > 0 || (first ? answer.more : before.cut),
    missing: answer.missing_members,
  };
  return answer.more && !first ? read(id, now, signal) : now;
}

function attempts(chunks: OutputChunk[]): Attempt[] {
  const out: (Attempt & { decoder: TextDecoder })[] = [];
  for (const c of chunks) {
    let last = out.at(-1);
    if (last?.key !== c.token) {
      last = { key: c.token, attempt: c.attempt, at: c.at, text: "", locked: false, decoder: new TextDecoder() };
      out.push(last);
    }
    if (Number(c.dropped_bytes))
      last.text += `${last.text === "" || last.text.endsWith("\n") ? "" : "\n"}[${plural(Number(c.dropped_bytes), "byte")} dropped here]\n`;
    if (c.data.startsWith(encrypted)) last.locked = true;
    else
      last.text += last.decoder.decode(
        Uint8Array.from(atob(c.data), (x) => x.charCodeAt(0)),
        { stream: true },
      );
  }
  return out.map(({ decoder: _, ...a }) => ({ ...a, text: plainText(a.text) }));
}

export function Output({ task: t }: { task: Task }) {
  const known = useRef<Written>({ id: "", position: "", chunks: [], cut: false, missing: [] });
  const { data } = usePoll(
    t.attempt ? ["output", t.id] : null,
    async (signal) => (known.current = await read(t.id, known.current, signal)),
    { every: t.state === "running" ? 1000 : 10_000 },
  );
  const end = useRef<HTMLPreElement>(null);
  const followed = useRef(true);
  useEffect(() => {
    if (end.current && followed.current) end.current.scrollTop = end.current.scrollHeight;
  }, [data?.position]);
  if (!data?.chunks.length) return null; // nothing was written, or an earlier version answers
  const all = attempts(data.chunks);
  return (
    <Panel title="Output">
      {data.missing.length > 0 && <p class="faint">Some may be missing: no answer from {data.missing.join(", ")}.</p>}
      {all.map((a, i) => (
        <div key={a.key} class="output">
          <h3>
            Attempt {a.attempt} <span class="faint">{a.at && dateTime(a.at)}</span>
          </h3>
          {a.locked && (
            <p class="faint">
              It is encrypted. <code>rowlock task logs</code> shows it with <code>--payload-keys</code>.
            </p>
          )}
          {a.text && (
            <div class="stored">
              <pre
                role="log"
                tabIndex={0}
                aria-label={`Output of attempt ${a.attempt}`}
                ref={i === all.length - 1 ? end : null}
                onScroll={(e) => {
                  const box = e.currentTarget;
                  if (box === end.current) followed.current = box.scrollHeight - box.scrollTop - box.clientHeight < 40;
                }}
              >
                {i === 0 && data.cut && <span class="faint">{"[there is more before this: see rowlock task logs]\n"}</span>}
                {a.text}
              </pre>
              <CopyButton text={a.text} what="output" />
            </div>
          )}
        </div>
      ))}
    </Panel>
  );
}

// The viewer for a task's output.

import { Clock } from "lucide";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { count, plural } from "../format";
import { clock, dateTime } from "../time";
import { Button, Panel } from "../ui/basics";
import { textOf } from "./json";
import type { LogLine, Run } from "./log";
import { type Output, readAllOutput } from "./read-output";
import { Spans } from "./spans";
import { linesPerPage, Viewer } from "./viewer";

function asText(runs: Run[], times: boolean): string {
  const line = ({ at, spans }: LogLine) => `${times && at ? `${at} ` : ""}${textOf(spans)}\n`;
  return runs.map((run) => (runs.length > 1 ? `--- Attempt ${run.attempt} ---\n` : "") + run.lines.map(line).join("")).join("");
}

export function OutputPanel({ id, output }: { id: string; output: Output }) {
  const [query, setQuery] = useState("");
  const [times, setTimes] = useState(false);
  const matches = (line: LogLine) => textOf(line.spans).toLowerCase().includes(query.toLowerCase());
  const runs = query ? output.runs.map((run) => ({ ...run, lines: run.lines.filter(matches) })) : output.runs;
  return (
    <Panel title="Output">
      {output.missing.length > 0 && <p class="faint">Output may be incomplete: {output.missing.join(", ")} did not respond.</p>}
      {output.truncated && <p class="faint">Only the end of the output is shown and searched. The download has all of it.</p>}
      <Viewer
        what="output"
        query={query}
        search={setQuery}
        matches={runs.reduce((sum, run) => sum + run.lines.length, 0)}
        copy={() => asText(runs, times)}
        file={{ name: `${id}-output.log`, content: async () => asText(await readAllOutput(id), times) }}
        tools={
          <Button small look="quiet" icon={Clock} aria-pressed={times} onClick={() => setTimes(!times)}>
            Times
          </Button>
        }
      >
        {runs.map((run, i) => (
          <details key={run.token} open={query ? run.lines.length > 0 : i === runs.length - 1}>
            <summary>
              Attempt {run.attempt}{" "}
              <span class="faint">
                {run.firstAt && `${dateTime(run.firstAt)} · `}
                {plural(run.lines.length, "line")}
              </span>
            </summary>
            {run.encrypted && (
              <p class="faint">
                The output is encrypted. To read it, run <code>rowlock task logs</code> with <code>--payload-keys</code>.
              </p>
            )}
            {run.lines.length > 0 && <Lines run={run} query={query} times={times} />}
          </details>
        ))}
      </Viewer>
    </Panel>
  );
}

/** Follows the end of the output until the user scrolls up. */
function Lines({ run: { lines, attempt }, query, times }: { run: Run; query: string; times: boolean }) {
  const box = useRef<HTMLDivElement>(null);
  const [pinned, pin] = useState<number | null>(null); // the first rendered line, while the user reads
  const from = Math.max(0, Math.min(pinned ?? Infinity, lines.length - linesPerPage));
  useLayoutEffect(() => {
    if (box.current && pinned === null) box.current.scrollTop = box.current.scrollHeight;
  }, [lines, times]);
  const scrolled = ({ currentTarget: b }: { currentTarget: HTMLElement }) =>
    pin(b.scrollHeight - b.scrollTop - b.clientHeight < 40 ? null : from);
  return (
    <div ref={box} class="lines" role="group" tabIndex={0} aria-label={`Output of attempt ${attempt}`} onScroll={scrolled}>
      {from > 0 && (
        <Button small onClick={() => pin(from - linesPerPage)}>
          Show earlier lines ({count(from)})
        </Button>
      )}
      {lines.slice(from).map(({ at, spans }, i) => (
        <div key={from + i}>
          {times && at && <time dateTime={at}>{clock(at)} </time>}
          <Spans of={spans} query={query} />
        </div>
      ))}
    </div>
  );
}

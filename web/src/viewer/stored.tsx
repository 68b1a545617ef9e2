// The viewer for a payload or a result.

import { ChevronDown, ChevronRight } from "lucide";
import { useMemo, useState } from "preact/hooks";
import { bytes, decode, fromBase64, isEncrypted, isStoredElsewhere, plural } from "../format";
import { Button, CopyButton } from "../ui/basics";
import { Icon } from "../ui/icon";
import { findLines, isJSON, type JSONLine, jsonLines, margin, readable } from "./json";
import { Spans } from "./spans";
import { DownloadButton, linesPerPage, Viewer } from "./viewer";

interface Props {
  base64: string;
  what: "payload" | "result" | "value";
  /** The ID or name with which the name of a downloaded file begins. */
  owner: string;
}

export function Stored({ base64, what, owner }: Props) {
  const text = useMemo(() => decode(base64), [base64]);
  if (isStoredElsewhere(base64)) return <Reference base64={base64} what={what} />;
  if (isEncrypted(base64))
    return (
      <p class="faint">
        The {what} is encrypted. To read it, run <code>rowlock task {what === "value" ? "steps" : "get"}</code> with{" "}
        <code>--payload-keys</code>.
      </p>
    );
  if (text !== null) return <Text key={base64} text={text} base64={base64} what={what} owner={owner} />;
  const raw = fromBase64(base64);
  return (
    <p class="faint">
      Binary data, {bytes(raw.length)}. <CopyButton text={base64} what="as base64" />
      <DownloadButton what={what} file={{ name: `${owner}-${what}.bin`, content: () => raw }} />
    </p>
  );
}

function Reference({ base64, what }: Omit<Props, "owner">) {
  const name = atob(base64).slice(-64);
  return (
    <p class="faint">
      The {what} is stored elsewhere, as <code title={name}>{name.slice(0, 12)}…</code> <CopyButton text={name} what="the object's name" />
    </p>
  );
}

/** A nested object or array with more lines than this starts folded. */
const large = 100;

function Text({ text, base64, what, owner }: Props & { text: string }) {
  const json = useMemo(() => isJSON(text), [text]);
  const lines = useMemo(() => (json ? jsonLines(readable(text)) : text.split("\n").map(plainLine)), [text]);
  const [toggled, setToggled] = useState<ReadonlySet<number>>(new Set());
  const [query, setQuery] = useState("");
  const [limit, setLimit] = useState(linesPerPage);
  const wanted = json ? readable(query) : query;
  const found = useMemo(() => (wanted ? findLines(lines, wanted) : undefined), [lines, wanted]);
  const folded = (i: number) => !found && (i > 0 && (lines[i]?.end ?? i) - i > large) !== toggled.has(i);
  const toggle = (i: number) => setToggled(new Set(toggled.has(i) ? [...toggled].filter((other) => other !== i) : [...toggled, i]));
  const shown = found?.shown ?? [];
  for (let i = 0; !found && i < lines.length; i = (folded(i) ? (lines[i]?.end ?? i) : i) + 1) shown.push(i);
  const file = { name: `${owner}-${what}.${json ? "json" : "txt"}`, content: () => fromBase64(base64) };
  return (
    <Viewer what={what} query={query} search={setQuery} matches={found?.matches ?? 0} copy={() => text} file={file}>
      <div class="lines json" role="group" tabIndex={0} aria-label={`The ${what}`}>
        {shown.slice(0, limit).map((i) => {
          const { depth, spans, end, members = 0 } = lines[i] as JSONLine;
          return (
            <div key={i}>
              {end !== undefined && !found && (
                <button type="button" class="fold" aria-label={`${folded(i) ? "Unfold" : "Fold"} line ${i + 1}`} onClick={() => toggle(i)}>
                  <Icon of={folded(i) ? ChevronRight : ChevronDown} size={12} />
                </button>
              )}
              {margin(depth)}
              <Spans of={spans} query={wanted} />
              {folded(i) && (
                <>
                  <button type="button" class="link more" onClick={() => toggle(i)}>
                    {plural(members, spans.at(-1)?.text === "[" ? "item" : "field")}
                  </button>
                  <Spans of={lines[end ?? i]?.spans ?? []} query="" />
                </>
              )}
            </div>
          );
        })}
        {shown.length > limit && (
          <Button small onClick={() => setLimit(limit + linesPerPage)}>
            Show more ({plural(shown.length - limit, "line")} left)
          </Button>
        )}
      </div>
    </Viewer>
  );
}

const plainLine = (text: string): JSONLine => ({ depth: 0, spans: [{ text }], parent: -1 });

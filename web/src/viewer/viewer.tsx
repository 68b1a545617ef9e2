import { Download } from "lucide";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { saveFile } from "../download";
import { plural } from "../format";
import { toFailure } from "../http";
import { Button, CopyButton } from "../ui/basics";
import { note } from "../ui/notes";
import "./viewer.css";

/** The most lines that a viewer renders at first, and adds on request. */
export const linesPerPage = 1000;

interface Props {
  /** The name of the content in lower case, such as "payload". */
  what: string;
  query: string;
  search: (query: string) => void;
  matches: number;
  copy: () => string;
  file: File;
  tools?: ComponentChildren;
  children: ComponentChildren;
}

interface File {
  name: string;
  content: () => BlobPart | Promise<BlobPart>;
}

/** The frame of the JSON and output viewers: search, copy and download. */
export function Viewer({ what, query, search, matches, copy, file, tools, children }: Props) {
  return (
    <div class="viewer">
      <div class="tools">
        <input
          type="search"
          aria-label={`Search the ${what}`}
          placeholder="Search"
          value={query}
          onInput={(e) => search(e.currentTarget.value)}
        />
        <span class="faint grow" role="status">
          {query && plural(matches, "matching line")}
        </span>
        {tools}
        <CopyButton text={copy} what={what} />
        <DownloadButton what={what} file={file} />
      </div>
      {children}
    </div>
  );
}

export function DownloadButton({ what, file }: { what: string; file: File }) {
  const [busy, setBusy] = useState(false);
  const download = async () => {
    setBusy(true);
    try {
      saveFile(file.name, new Blob([await file.content()], { type: "application/octet-stream" }));
    } catch (e) {
      note(toFailure(e).message, true);
    }
    setBusy(false);
  };
  return (
    <Button
      small
      look="quiet"
      icon={Download}
      aria-label={`Download ${what}`}
      title={`Download ${what}`}
      disabled={busy}
      onClick={download}
    />
  );
}

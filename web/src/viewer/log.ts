// Turns chunks of a task's output into lines with times and ANSI colors.

import Anser from "anser";
import { fromBase64, isEncrypted, plural } from "../format";
import type { OutputChunk } from "../schema";
import type { Span } from "./json";

export interface LogLine {
  /** When the chunk with the start of the line was written. */
  at: string | undefined;
  spans: Span[];
}

/** The output of one lease. An attempt has several leases if it was interrupted. */
export interface Run {
  token: string;
  attempt: number;
  firstAt: string | undefined;
  lastAt: string | undefined;
  lines: LogLine[];
  encrypted: boolean;
}

export function toRuns(chunks: OutputChunk[]): Run[] {
  const byLease = new Map<string, OutputChunk[]>(chunks.map((c) => [c.token, []]));
  for (const c of chunks) byLease.get(c.token)?.push(c);
  return [...byLease].map(([token, own]) => ({
    token,
    attempt: own[0]?.attempt ?? 0,
    firstAt: own[0]?.at,
    lastAt: own.at(-1)?.at,
    lines: toLines(own.filter((c) => !isEncrypted(c.data))),
    encrypted: own.some((c) => isEncrypted(c.data)),
  }));
}

function toLines(chunks: OutputChunk[]): LogLine[] {
  const decoder = new TextDecoder();
  const terminal = new Anser(); // keeps the current color from line to line
  const lines: LogLine[] = [];
  let partial = { at: undefined as string | undefined, text: "" };
  const endLine = () => {
    lines.push({ at: partial.at, spans: colorize(terminal, partial.text) });
    partial = { at: undefined, text: "" };
  };
  for (const { at, data, dropped_bytes } of chunks) {
    if (Number(dropped_bytes)) {
      if (partial.text) endLine();
      lines.push({ at, spans: [{ text: `[${plural(dropped_bytes, "byte")} dropped]`, style: "faint" }] });
    }
    for (const [i, text] of decoder.decode(fromBase64(data), { stream: true }).split("\n").entries()) {
      if (i > 0) endLine();
      partial = { at: partial.text ? partial.at : at, text: partial.text + text };
    }
  }
  if (partial.text) endLine();
  return lines;
}

// biome-ignore-start lint/suspicious/noControlCharactersInRegex: they are what is removed
const otherEscapes = /\x1b(?!\[[\d;]*m)(\[[0-?]*[ -/]*[@-~]|[\]P^_X][^\x07\x1b]*(\x07|\x1b\\)?|[ -/]*[0-~]?)/g;
const controls = /[\x00-\x08\x0b-\x1f\x7f-\x9f]/g;
// biome-ignore-end lint/suspicious/noControlCharactersInRegex: see above

function colorize(terminal: Anser, line: string): Span[] {
  // A progress bar overwrites its line after each carriage return: only the last version is kept.
  const last = line.replace(/\r+$/, "").split("\r").at(-1) ?? "";
  // Anser applies its current color only after an escape sequence, so each line begins with one that changes nothing (the default font).
  const parts = terminal.ansiToJson(`\x1b[10m${last.replace(otherEscapes, "")}`, { use_classes: true, remove_empty: true });
  return parts.map(({ content, fg, decorations }) => {
    const style = [fg?.replace("bright-", ""), decorations?.includes("bold") && "ansi-bold"].filter(Boolean).join(" ");
    return { text: content.replace(controls, ""), ...(style && { style }) };
  });
}

import { readFileSync, statSync } from "node:fs";
import { TextDecoder } from "node:util";

/** The byte order marks of UTF-16, in which Windows PowerShell writes files. */
const ENCODINGS: Record<string, string> = { fffe: "utf-16le", feff: "utf-16be" };

/** Far more than any file of tokens, keys or certificates needs. */
const MAX_FILE_BYTES = 4 << 20;

/** Reads a text file, without its byte order mark. A file that has none is UTF-8. */
export function readText(path: string): string {
  if (statSync(path).size > MAX_FILE_BYTES) throw new Error(`${path} is larger than ${MAX_FILE_BYTES >> 20} MiB`);
  const bytes = readFileSync(path);
  return new TextDecoder(ENCODINGS[bytes.toString("hex", 0, 2)] ?? "utf-8").decode(bytes);
}

import { readFileSync } from "node:fs";
import { TextDecoder } from "node:util";

/** The byte order marks of UTF-16, in which Windows PowerShell writes files. */
const ENCODINGS: Record<string, string> = { fffe: "utf-16le", feff: "utf-16be" };

/** Reads a text file, without its byte order mark. A file that has none is UTF-8. */
export function readText(path: string): string {
  const bytes = readFileSync(path);
  return new TextDecoder(ENCODINGS[bytes.toString("hex", 0, 2)] ?? "utf-8").decode(bytes);
}

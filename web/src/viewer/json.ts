// Splits JSON into indented lines without parsing its values, because JSON.parse would round long numbers.

export interface Span {
  text: string;
  /** CSS classes. */
  style?: string;
}

export interface JSONLine {
  depth: number;
  spans: Span[];
  /** The index of the line that opens the enclosing object or array, or -1. */
  parent: number;
  /** For a line that opens an object or array, the index of the line that closes it, and its number of members. */
  end?: number;
  members?: number;
}

export function isJSON(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

const tokenPattern = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** The text must be valid JSON. */
export function jsonLines(text: string): JSONLine[] {
  const lines: JSONLine[] = [];
  const open: number[] = [];
  let line: JSONLine | undefined; // the line that the next token continues
  const begin = (parent: number) => {
    const next: JSONLine = { depth: open.length, spans: [], parent };
    lines.push(next);
    return next;
  };
  for (const [token] of text.matchAll(tokenPattern)) {
    if (token === "}" || token === "]") {
      const start = open.pop() ?? -1;
      const opener = lines[start];
      if (opener) opener.end = lines.length;
      line = begin(start);
    } else if (!line) {
      line = begin(open.at(-1) ?? -1);
      const opener = lines[line.parent];
      if (opener) opener.members = (opener.members ?? 0) + 1;
    }
    const key = line.spans.at(-1);
    if (token === ":" && key) key.style = "json-key";
    line.spans.push(token === ":" ? { text: ": " } : toSpan(token));
    if (token === "{" || token === "[") open.push(lines.length - 1);
    if (token === "{" || token === "[" || token === ",") line = undefined;
  }
  return lines;
}

function toSpan(token: string): Span {
  if (token.startsWith('"')) return { text: token, style: "json-string" };
  return /^[-\w]/.test(token) ? { text: token, style: "json-literal" } : { text: token.replace(/\s/g, "") };
}

const escapePattern = /\\ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|\\u[\da-f]{4}|\\./gi;

/** Replaces escapes such as \u00fc in JSON by their characters. It keeps those that JSON requires, and those of invisible characters. */
export function readable(json: string): string {
  return json.replace(escapePattern, (escaped) => {
    const character: string = isJSON(`"${escaped}"`) ? JSON.parse(`"${escaped}"`) : "\\";
    return /["\\\p{C}\p{Z}]/u.test(character) ? escaped : character;
  });
}

export const textOf = (spans: Span[]) => spans.map((s) => s.text).join("");

/** Indentation is limited, so that deep nesting does not take quadratic space. */
export const margin = (depth: number) => "  ".repeat(Math.min(depth, 40));

/** Indents JSON and changes nothing else. Other text is returned as it is. */
export function indent(text: string): string {
  if (!isJSON(text)) return text;
  return jsonLines(text)
    .map((line) => margin(line.depth) + textOf(line.spans))
    .join("\n");
}

/** Puts JSON on one line, with the given space after each comma and colon. The text must be valid JSON. */
export function oneLine(text: string, space: string): string {
  const spell = (token: string) => (token === "," || token === ":" ? token + space : toSpan(token).text);
  return (text.match(tokenPattern) ?? []).map(spell).join("");
}

/** Returns the indexes of the lines that contain the query, with the lines that enclose them and the members of matching containers. */
export function findLines(lines: JSONLine[], query: string): { shown: number[]; matches: number } {
  const shown = new Set<number>();
  const wanted = query.toLowerCase();
  let matches = 0;
  let until = -1;
  lines.forEach((line, i) => {
    if (textOf(line.spans).toLowerCase().includes(wanted)) {
      matches++;
      until = Math.max(until, line.end ?? i);
      for (let p = line.parent; p >= 0 && !shown.has(p); p = lines[p]?.parent ?? -1) shown.add(p).add(lines[p]?.end ?? p);
    }
    if (i <= until) shown.add(i);
  });
  return { shown: [...shown].sort((a, b) => a - b), matches };
}

// Finds the part of a text that was edited, so that the rest can stay as it is stored.

const isLowSurrogate = (text: string, at: number) => /[\udc00-\udfff]/.test(text.charAt(at));

/** Returns the lengths of the start and of the end that two texts share. They do not overlap, and split no character. */
export function commonEnds(before: string, after: string): { start: number; end: number } {
  const shorter = Math.min(before.length, after.length);
  let start = 0;
  while (start < shorter && before[start] === after[start]) start++;
  if (start > 0 && isLowSurrogate(before, start)) start--;
  let end = 0;
  while (start + end < shorter && before.at(-1 - end) === after.at(-1 - end)) end++;
  if (end > 0 && isLowSurrogate(before, before.length - end)) end--;
  return { start, end };
}

const lineEnd = /\r\n?|\n/g;

/** Returns a text as a textarea holds it: every line ends in LF. */
export const withLF = (text: string) => text.replace(lineEnd, "\n");

/** Applies what was typed in a textarea to the text that it showed. Lines keep their ends, and a new line ends like the one before it. */
export function keepLineEnds(text: string, typed: string): string {
  if (!text.includes("\r")) return typed;
  const shown = withLF(text);
  const { start, end } = commonEnds(shown, typed);
  const breaks = (part: string) => part.split("\n").length - 1;
  const ends: string[] = text.match(lineEnd) ?? [];
  const firstEdited = breaks(shown.slice(0, start));
  const afterEdited = breaks(shown.slice(0, shown.length - end));
  const typedEnds = Array.from(
    { length: breaks(typed.slice(start, typed.length - end)) },
    (_, i) => ends[Math.min(firstEdited + i, afterEdited - 1)] ?? ends[0],
  );
  const kept = [...ends.slice(0, firstEdited), ...typedEnds, ...ends.slice(afterEdited)];
  const lines = typed.split("\n");
  // An LF directly after a CR would merge with it, and the empty line between them would be lost.
  const endOf = (i: number) => (kept[i] === "\n" && kept[i - 1] === "\r" && !lines[i] ? "\r\n" : (kept[i] ?? ""));
  return lines.map((line, i) => line + endOf(i)).join("");
}

// Names as users type them: of queues, keys, kinds, signals and so on. The command line has the same rule, in package input.

/** Removes white space, zero-width spaces and byte order marks from both ends. */
export const trim = (text: string) => text.replace(/^[ \t-\r\u00a0\u200b\ufeff]+|[ \t-\r\u00a0\u200b\ufeff]+$/g, "");

/** Ignores the space around a name, unless double quotes enclose it, as in "acme ". Quotes that protect nothing belong to the name. */
export function readName(typed: string): string {
  const text = trim(typed);
  try {
    const quoted: unknown = JSON.parse(text);
    return typeof quoted === "string" && readName(quoted) !== quoted ? quoted : text;
  } catch {
    return text;
  }
}

/** Returns a name as a user must type it. */
export const nameText = (name: string) => (readName(name) === name ? name : JSON.stringify(name));

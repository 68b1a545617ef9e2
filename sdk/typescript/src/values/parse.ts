// Parses JSON without rounding large integers.
//
// A reviver could read their source text, but it makes JSON.parse many times slower. It is quicker to parse the text twice, the second
// time with its long integers in quotes, and to take the digits from there.

// These find text that may have an integer beyond 2^53. The second is slower, and excludes fractions, strings of digits and times in
// microseconds.
const LONG_DIGITS = /\d{16}/;
const LARGE_INTEGER = /(?<![\d."])(?:9\d{15}|\d{17})/;

/** Matches each string of valid JSON, and each integer of 16 or more digits outside the strings. */
const STRING_OR_LONG_INTEGER = /"[^"\\]*(?:\\.[^"\\]*)*"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g;

/** Like JSON.parse, but returns a bigint for an integer that a `number` cannot hold exactly. */
export function parseJson(text: string): unknown {
  const rounded: unknown = JSON.parse(text);
  if (!LONG_DIGITS.test(text) || !LARGE_INTEGER.test(text)) return rounded;

  const quoted = text.replace(STRING_OR_LONG_INTEGER, (token) => (token.startsWith('"') ? token : `"${token}"`));
  if (quoted.length === text.length) return rounded;
  return withExactIntegers(rounded, JSON.parse(quoted));
}

/** Replaces the integers that are rounded in a value, in place. `quoted` is the same value with strings for its long integers. */
function withExactIntegers(value: unknown, quoted: unknown): unknown {
  if (typeof value === "number") {
    const isRounded = typeof quoted === "string" && !Number.isSafeInteger(value);
    return isRounded ? BigInt(quoted) : value;
  }
  if (typeof value !== "object" || value === null) return value;

  const parts = value as Record<string | number, unknown>;
  const keys = Array.isArray(value) ? value.keys() : Object.keys(value);
  for (const key of keys) parts[key] = withExactIntegers(parts[key], (quoted as typeof parts)[key]);
  return value;
}

// Sizes in form fields, with the units of the command line.

const binary = ["B", "KiB", "MiB", "GiB", "TiB"];
const powers = "kmgt";

/** Formats a limit exactly, in the largest unit that divides it. No limit is "". */
export function sizeText(value: string): string {
  let n = BigInt(value);
  let unit = 0;
  if (n === 0n) return "";
  for (; n % 1024n === 0n && unit < binary.length - 1; unit++) n /= 1024n;
  return `${n} ${binary[unit]}`;
}

/** Returns the bytes of a text such as 256 MiB, 1.5Gi or 10 GB, or undefined if it is invalid or has no unit. "" is 0. */
export function parseSize(text: string): string | undefined {
  const match = /^(\d+)(?:\.(\d+))? *(?:b|([kmgt])(ib?|b))$/.exec(text.trim().toLowerCase() || "0b");
  if (!match) return undefined;
  const [, whole = "", fraction = "", prefix, kind] = match;
  const unit = prefix ? (kind === "b" ? 1000n : 1024n) ** BigInt(powers.indexOf(prefix) + 1) : 1n;
  const scale = 10n ** BigInt(fraction.length);
  const n = (BigInt(whole + fraction) * unit + scale - 1n) / scale; // rounds up, because 0 means no limit
  return n < 2n ** 64n && (prefix || !fraction) ? String(n) : undefined;
}

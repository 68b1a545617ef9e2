import { toString as describe } from "cronstrue";

const names: Record<string, string> = {
  "@hourly": "Every hour",
  "@daily": "Every day at 00:00",
  "@midnight": "Every day at 00:00",
  "@weekly": "Every Sunday at 00:00",
  "@monthly": "On the first of each month at 00:00",
  "@yearly": "On the first of January at 00:00",
  "@annually": "On the first of January at 00:00",
};

/** When a schedule fires, in words; the expression itself where there are none. */
export function inWords(expression: string): string {
  return expression
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean)
    .map(one)
    .join("; ");
}

function one(line: string): string {
  if (line.startsWith("@every "))
    return `Every ${[...line.matchAll(/(\d+)([hms])/g)].flatMap(([, n, unit]) => (n === "0" ? [] : [`${n} ${unit === "m" ? "min" : unit}`])).join(" ")}`;
  const known = names[line.toLowerCase()];
  if (known) return known;
  try {
    const text = describe(line, { use24HourTimeFormat: true, verbose: false });
    return /^At [\d:]+$/.test(text) ? text.replace("At", "Every day at") : text;
  } catch {
    return line;
  }
}

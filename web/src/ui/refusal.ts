// Restates the server's errors in the labels and units of a form, so that the form need not repeat the server's limits.

/** How a form shows a field of the API. */
export interface Wording {
  label: string;
  /** The API's value for 1 in the form: 60 if the form shows minutes for seconds. */
  scale?: number;
}

export interface Refusal {
  /** The field that the error is about, if the form has it. */
  field?: Wording;
  text: string;
}

const path = /[a-z][a-z_]*(?:\[\d+\])?(?:\.[a-z_]+(?:\[\d+\])?)*/.source;
const leadingPath = new RegExp(`^${path}`);
const quotedOrPath = new RegExp(`"(?:[^"\\\\]|\\\\.)*"|${path}`, "g");

/** Finds the field of a path such as keys[0].rate.burst, with or without the messages that enclose it. */
function fieldAt(path: string, fields: Map<string, Wording>): Wording | undefined {
  const parts = path.replace(/\[\d+\]/g, "").split(".");
  return parts.map((_, i) => fields.get(parts.slice(i).join("."))).find(Boolean);
}

/** Converts the numbers that have no unit of their own, and drops advice that gives examples in the API's unit. */
function inUnit(text: string, scale: number): string {
  return text.replace(/: [^:]*\d.*$/, "").replace(/\b\d+(?:\.\d+)?(?:e[+-]\d+)?\b(?! years)/g, (number) => {
    const scaled = Number(number) / scale;
    const exact = Number(scaled.toPrecision(12));
    return String(String(exact).length < 12 ? exact : Number(scaled.toPrecision(3)));
  });
}

/** An error is about the field with whose name it begins: spec.time_zone "Berln" is unknown. */
export function restate(error: string, fields: Map<string, Wording>): Refusal {
  const message = error.replace(/^invalid request body: /, "");
  const [first = ""] = leadingPath.exec(message) ?? [];
  const field = fieldAt(first, fields);
  let rest = field ? message.slice(first.length).replace(", or 0 for ", ", or empty for ") : message;
  if (field?.scale) rest = inUnit(rest, field.scale);
  // Elsewhere in the text, a name without punctuation, such as queue, is an ordinary word.
  rest = rest.replace(quotedOrPath, (word) => (/^[^"]*[_.]/.test(word) && fieldAt(word, fields)?.label) || word);
  return { field, text: (field?.label ?? "") + rest };
}

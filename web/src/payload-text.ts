// A whole payload as the text of a form's field.

import { decodeExactly, encode } from "./format";
import { indent, isJSON, oneLine } from "./viewer/json";

/** If a text is JSON on one line with regular spacing, it returns the function that lays out other JSON in the same way. */
function layoutOf(stored: string): ((json: string) => string) | undefined {
  if (!isJSON(stored)) return undefined;
  const trailing = stored.slice(stored.trimEnd().length);
  const layouts = ["", " "].map((space) => (json: string) => oneLine(json, space) + trailing);
  return layouts.find((layout) => layout(stored) === stored);
}

/** Returns the text to edit, which is empty for a binary payload. JSON is indented only if editedPayload can undo that. */
export function payloadText(base64: string): string {
  const stored = decodeExactly(base64) ?? "";
  return layoutOf(stored) ? indent(stored) : stored;
}

/** Returns the payload that results from editing its payloadText. */
export function editedPayload(base64: string, text: string): string {
  const stored = decodeExactly(base64);
  if (stored === null && !text) return base64;
  const layout = layoutOf(stored ?? "");
  return encode(layout && isJSON(text) ? layout(text) : text);
}

/** Returns a remark about the text of a payload, or "". */
export function aboutPayload(base64: string, text: string): string {
  if (!text) return decodeExactly(base64) === null ? "The payload is binary. Leave this empty to keep it." : "";
  if (isJSON(text)) return "";
  if (text.startsWith("\ufeff")) return "This begins with an invisible byte order mark.";
  return /^\s*[[{]/.test(text)
    ? "This looks like JSON but is invalid. Check for missing double quotes and trailing commas."
    : "This is not JSON. The worker receives it unchanged.";
}

// The encoding of step values and checkpoints. They have no labels, so the value itself carries its type hints. This format is stored
// in journals: extend it, but never change it.
//
//   JSON without hints   the JSON
//   JSON with hints      {"rowlock.types":HINTS,"value":JSON}
//   bytes                0xfe for a Uint8Array or 0xff for a Buffer, and then the bytes; UTF-8 contains neither marker
import { types } from "node:util";
import { applyHints, type Hints } from "./hints.js";
import { contentOf } from "./json.js";
import { snapshot, type ValuePolicy } from "./policy.js";

const HINTS = "rowlock.types";
const ENVELOPE = Buffer.from(`{"${HINTS}":`);
const UINT8_ARRAY = 0xfe;
const BUFFER = 0xff;

/** Encodes a copy of a value. It throws `invalid` for a value that the policy refuses. */
export function encodeRecorded(value: unknown, what: string, policy: ValuePolicy): Uint8Array {
  if (types.isUint8Array(value)) {
    return Buffer.concat([Buffer.of(Buffer.isBuffer(value) ? BUFFER : UINT8_ARRAY), value]);
  }
  const { bytes, hints } = snapshot(policy, value, what, "step");
  if (!hints && !hasEnvelope(bytes)) return bytes;
  return Buffer.concat([ENVELOPE, Buffer.from(`${JSON.stringify(hints ?? {})},"value":`), bytes, Buffer.from("}")]);
}

/** Decodes a step value or checkpoint. For those of other languages, see `contentOf`. */
export function decodeRecorded(bytes: Uint8Array): unknown {
  if (bytes[0] === BUFFER) return Buffer.from(bytes.subarray(1));
  if (bytes[0] === UINT8_ARRAY) return new Uint8Array(bytes.subarray(1));
  const content = contentOf(bytes);
  if (!hasEnvelope(bytes) || typeof content !== "object") return content;
  const envelope = content as { [HINTS]: Hints; value: unknown };
  return applyHints(envelope.value, envelope[HINTS]);
}

function hasEnvelope(bytes: Uint8Array): boolean {
  return bytes[2] === ENVELOPE[2] && ENVELOPE.equals(bytes.subarray(0, ENVELOPE.length));
}

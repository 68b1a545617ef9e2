// The owner of a queue, schedule, alert or quota that a cluster file declares.

import type { Declaration } from "./schema";

interface Owned {
  declared?: Declaration;
  /** A quota can also be maintained by another tool, which declares no fields. */
  managed_by?: string;
}

export const ownerOf = (o: Owned) => o.declared?.owner || o.managed_by;

/** For a deletion, which the next rowlock apply undoes. */
export const mayUndo = (o: Owned) => (ownerOf(o) ? `It is managed by ${ownerOf(o)}, which may undo this change.` : "");

export const ManagedBy = ({ of }: { of: Owned }) => (ownerOf(of) ? <div class="faint">Managed by {ownerOf(of)}</div> : null);

/** Says in a form what the owner's next deployment does to an edit. */
export function OwnerNote({ of }: { of: Owned | undefined }) {
  if (!of || !ownerOf(of)) return null;
  if (of.managed_by && Object.keys(of.declared?.fields ?? {}).length === 0) return <p class="faint wrap">{mayUndo(of)}</p>;
  return (
    <p class="faint wrap">
      It is managed by {ownerOf(of)}. <code>rowlock apply</code> keeps your change, and reports that it differs from the file.
    </p>
  );
}

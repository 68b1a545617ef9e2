import type { Batch } from "./schema";

/** A batch's state as it is shown. A closed batch still has unfinished tasks. */
export const batchState = (b: Batch) => b.outcome ?? (b.state === "closed" ? "running" : b.state);

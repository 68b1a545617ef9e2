// Text that looks like an ID or an expression may be neither, such as an order number or "Smith && Sons". Only the server can tell.

import { get } from "./api";
import { toFailure } from "./http";
import { go, href } from "./route";
import { searchPage } from "./task-search";
import { note } from "./ui/notes";

/** Opens a task, or calls `search` if there is none with this ID. */
export async function openOrSearch(id: string, search: () => void) {
  const failure = await get("tasks/{id}", { id, omit_payload: true }).then(() => undefined, toFailure);
  if (failure && !failure.transient) search();
  else go(href(["tasks", id]));
}

/** Calls `filter`, or `search` if the expression is invalid. */
export async function filterOrSearch(where: string, filter: () => void, search: () => void) {
  const failure = await searchPage({ where, states: ["running"], limit: 1, omit_payload: true }).then(() => undefined, toFailure);
  if (failure?.status !== 400) return filter();
  search();
  note(`Searched for the text, because it is not a valid expression (${failure.message}).`);
}

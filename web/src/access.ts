// Who is signed in, and what it may do. The server decides; here it only keeps away what would be refused.

import { get, post } from "./api";
import { Failure, send } from "./http";
import type { WhoAmIResponse } from "./schema";
import { session } from "./session";

export type Right = "produce" | "operate";

const rights: Record<string, Right[]> = { producer: ["produce"], operator: ["produce", "operate"], admin: ["produce", "operate"] };

let known: WhoAmIResponse | undefined; // not known: whatever the server lets pass

export function know(who: WhoAmIResponse | undefined) {
  known = who;
  if (who) session.cookie = !session.token && who.access_control && who.token_id !== "";
}

/** Whether something may be done to a queue; to any, if none is named. */
export function may(right: Right, queue?: string): boolean {
  if (!known?.access_control || known.grants.length === 0) return true;
  return known.grants.some(
    (g) => rights[g.role]?.includes(right) && (!queue || g.queues.length === 0 || g.queues.some((pattern) => matches(pattern, queue))),
  );
}

/** A queue to which something may be done. */
export function anyQueue(right: Right): string {
  const grants = known?.access_control ? known.grants.filter((g) => rights[g.role]?.includes(right)) : [];
  return grants.some((g) => g.queues.length === 0) ? "any" : (grants[0]?.queues[0]?.replaceAll("*", "x") ?? "any");
}

/** In a pattern each * stands for any characters. */
function matches(pattern: string, queue: string): boolean {
  const text = pattern.split("*").map((part) => part.replace(/[.\\+^$()[\]{}|?]/g, "\\$&"));
  return new RegExp(`^${text.join(".*")}$`).test(queue);
}

// Signing in by one of the servers' issuers. It sends the browser back to this page, whose place behind the # is kept meanwhile.

const placeKey = "rowlock.place";
const triedKey = "rowlock.tried";
const issuerKey = "rowlock.issuer"; // by whom somebody signed in last
const page = () => location.origin + location.pathname;

/** The issuers by which people can sign in, the one of last time first. */
export async function issuers(): Promise<string[]> {
  try {
    const all = (await get("sign-in", {})).issuers ?? [];
    const last = localStorage.getItem(issuerKey);
    return last && all.includes(last) ? [last, ...all.filter((i) => i !== last)] : all;
  } catch (e) {
    if (e instanceof Failure && e.status === 404) return []; // an earlier version
    throw e;
  }
}

/** Leaves for an issuer. A silent attempt shows nothing there: it succeeds for who is still signed in. */
export async function beginSignIn(issuer: string, silent: boolean) {
  const { address = "" } = await post("sign-in", { address: page(), issuer, silent });
  sessionStorage.setItem(placeKey, location.hash);
  sessionStorage.setItem(triedKey, String(Date.now()));
  localStorage.setItem(issuerKey, issuer);
  location.assign(address);
}

/** Whether a session that has ended may be renewed without a question: once a minute, or a browser would go to and fro. */
export function mayRecover(): boolean {
  const ended = session.expired;
  session.expired = false;
  return ended && Date.now() - Number(sessionStorage.getItem(triedKey)) > 60_000;
}

/** Takes the issuer's answer out of the address. false: there is none. */
export async function finishSignIn(): Promise<boolean> {
  const answer = new URLSearchParams(location.search);
  const state = answer.get("state");
  if (!state) return false;
  history.replaceState(null, "", location.pathname + (sessionStorage.getItem(placeKey) ?? ""));
  dispatchEvent(new HashChangeEvent("hashchange"));
  session.signOut();
  const code = answer.get("code");
  const error = answer.get("error") ?? "";
  if (!code && /_required$/.test(error)) return true; // of a silent attempt
  if (!code) throw new Failure(`The sign-in failed: ${answer.get("error_description") ?? error}`, 0, error);
  await post("session", { address: page(), code, state });
  session.signIn("");
  return true;
}

/** Whether there is something to sign out of. */
export const signedIn = () => Boolean(session.token || session.cookie);

export async function signOut() {
  if (!session.token) await send({ method: "DELETE", url: "v1/session", body: { address: page() } });
  session.signOut("You are signed out.");
}

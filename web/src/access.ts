// The signed-in user and their rights. The server enforces them; the dashboard only hides what would be refused.

import { get, post } from "./api";
import { Failure, send } from "./http";
import { methodRoles } from "./method-roles";
import type { Grant, WhoAmIResponse } from "./schema";
import { session } from "./session";
import { announceSignOut } from "./share-token";

/** An API method that only some roles may call. Actions name their method, so that the server's rules decide who sees them. */
export type Method = keyof typeof methodRoles;

const allows = (g: Grant, method: Method) => methodRoles[method].includes(g.role);

let known: WhoAmIResponse | undefined; // while it is unknown, nothing is hidden

export function know(who: WhoAmIResponse | undefined) {
  known = who;
  if (who) session.cookie = !session.token && who.access_control && who.token_id !== "";
}

/** Whether the user may call a method for a queue, or for any queue if none is named. */
export function may(method: Method, queue?: string): boolean {
  if (!known?.access_control || known.grants.length === 0) return true;
  return known.grants.some(
    (g) => allows(g, method) && (!queue || g.queues.length === 0 || g.queues.some((pattern) => matches(pattern, queue))),
  );
}

const coversAll = (g: Grant) => g.queues.length === 0 || g.queues.includes("*");
const observes = (g: Grant) => g.role !== "worker" && g.role !== "enqueuer";

/** Whether the user may administer the whole cluster. */
export const isAdmin = () => may("ListTokens", "*");

/** Whether these grants make their holder such an admin. */
export const makesAdmin = (grants: Grant[]) => grants.some((g) => allows(g, "ListTokens") && coversAll(g));

/** Whether the user may see only some queues. The server then also hides the workers that serve any other queue. */
export const isScoped = () =>
  Boolean(known?.access_control && known.grants.length > 0 && !known.grants.some((g) => observes(g) && coversAll(g)));

/** The queue patterns to which the user is limited. It is empty if the user may see all queues. */
export const scope = () => (isScoped() ? [...new Set(known?.grants.flatMap((g) => (observes(g) ? g.queues : [])))] : []);

/** Returns the name of a queue for which the user may call a method. */
export function anyQueue(method: Method): string {
  const grants = known?.access_control ? known.grants.filter((g) => allows(g, method)) : [];
  return grants.some((g) => g.queues.length === 0) ? "any" : (grants[0]?.queues[0]?.replaceAll("*", "x") ?? "any");
}

/** In a pattern, * matches any characters. */
export function matches(pattern: string, queue: string): boolean {
  const text = pattern.split("*").map((part) => part.replace(/[.\\+^$()[\]{}|?]/g, "\\$&"));
  return new RegExp(`^${text.join(".*")}$`).test(queue);
}

// Single sign-on. The issuer redirects back to this page; the URL fragment is saved until then.

const placeKey = "rowlock.place";
const triedKey = "rowlock.tried";
const issuerKey = "rowlock.issuer"; // the issuer that was used last
const page = () => location.origin + location.pathname;

/** Returns the issuers that support sign-in, the last one used first. */
export async function issuers(): Promise<string[]> {
  const all = (await get("sign-in", {})).issuers ?? [];
  const last = localStorage.getItem(issuerKey);
  return last && all.includes(last) ? [last, ...all.filter((i) => i !== last)] : all;
}

/** Redirects to an issuer. A silent attempt shows no prompt, and succeeds if the user is still signed in there. */
export async function beginSignIn(issuer: string, silent: boolean) {
  const { address = "" } = await post("sign-in", { address: page(), issuer, silent });
  sessionStorage.setItem(placeKey, location.hash);
  sessionStorage.setItem(triedKey, String(Date.now()));
  localStorage.setItem(issuerKey, issuer);
  location.assign(address);
}

/** Whether an expired session may be renewed silently. This is limited to once a minute, to prevent a redirect loop. */
export function mayRecover(): boolean {
  const ended = session.expired;
  session.expired = false;
  return ended && Date.now() - Number(sessionStorage.getItem(triedKey)) > 60_000;
}

/** Completes a sign-in with the issuer's response in the URL. It returns false if there is none. */
export async function finishSignIn(): Promise<boolean> {
  const response = new URLSearchParams(location.search);
  const state = response.get("state");
  if (!state) return false;
  history.replaceState(null, "", location.pathname + (sessionStorage.getItem(placeKey) ?? ""));
  dispatchEvent(new HashChangeEvent("hashchange"));
  session.signOut();
  const code = response.get("code");
  const error = response.get("error") ?? "";
  if (!code && /_required$/.test(error)) return true; // of a silent attempt
  if (!code) throw new Failure(`The sign-in failed: ${response.get("error_description") ?? error}`, 0, error);
  await post("session", { address: page(), code, state });
  session.signIn("");
  return true;
}

/** Whether the user can sign out. */
export const signedIn = () => Boolean(session.token || session.cookie);

export async function signOut() {
  if (!session.token) await send({ method: "DELETE", url: "v1/session", body: { address: page() } });
  announceSignOut();
  session.signOut("You are signed out.");
}

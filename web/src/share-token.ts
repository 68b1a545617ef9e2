// Passes a typed token to new tabs of the same dashboard, so that it is never stored beyond the open tabs.

import { session } from "./session";

type Message = { type: "request" } | { type: "offer" | "sign-out"; token: string } | { type: "rotate"; token: string; next: string };

// The path distinguishes clusters that one proxy serves under different prefixes.
const channel = new BroadcastChannel(`rowlock ${location.pathname}`);
const broadcast = (message: Message) => channel.postMessage(message);
let requested = false;

channel.onmessage = ({ data }: MessageEvent<Message>) => {
  if (data.type === "request") {
    if (session.token && !session.prompt.value) broadcast({ type: "offer", token: session.token });
  } else if (data.type === "sign-out") {
    if (data.token === session.token) session.signOut("You signed out in another tab.");
  } else if (data.type === "rotate") {
    if (data.token === session.token) session.expect(data.next);
  } else if (requested && !session.token && session.prompt.value) {
    requested = false;
    session.signIn(data.token);
  }
};

let mayRequest = !session.token;

/** Asks the other tabs for their token. Only a tab that has never been signed in does so, and only once. */
export function requestToken() {
  requested = mayRequest && !session.expired;
  mayRequest = false;
  if (requested) broadcast({ type: "request" });
}

/** Signs out the other tabs that use this tab's token. */
export function announceSignOut() {
  mayRequest = false;
  if (session.token) broadcast({ type: "sign-out", token: session.token });
}

/** Prepares all tabs that use this tab's token for its rotation. */
export function announceRotation(next: string) {
  broadcast({ type: "rotate", token: session.token, next });
  session.expect(next);
}

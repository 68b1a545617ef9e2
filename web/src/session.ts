// The credentials of this tab. A typed token is kept in sessionStorage; single sign-on uses a cookie that scripts cannot read.

import { Store } from "./store";

const tokenKey = "rowlock.token";
const successorsKey = "rowlock.successors";

/** The tokens that may have replaced this tab's token, oldest first. */
const successors = () => sessionStorage.getItem(successorsKey)?.split(" ").filter(Boolean) ?? [];
const setSuccessors = (tokens: string[]) => sessionStorage.setItem(successorsKey, tokens.filter((t) => t !== session.token).join(" "));

export const session = {
  token: sessionStorage.getItem(tokenKey) ?? "",
  /** The message of the sign-in page. It is empty while no sign-in is required. */
  prompt: new Store(/[?&]state=/.test(location.search) ? "Signing in…" : ""),
  /** Whether a cookie authenticates this tab. */
  cookie: false,
  /** Whether the cookie's session has just expired. */
  expired: false,

  signIn(token: string) {
    if (token) sessionStorage.setItem(tokenKey, token);
    this.token = token;
    setSuccessors(successors());
    this.prompt.set("");
  },

  /** Notes a token that is about to replace this tab's. The server may reject the old one before its response arrives. */
  expect(token: string) {
    setSuccessors([...new Set([...successors(), token])]);
  },

  signOut(prompt = "Sign in to continue.") {
    sessionStorage.removeItem(tokenKey);
    sessionStorage.removeItem(successorsKey);
    this.cookie = false;
    this.token = "";
    this.prompt.set(prompt);
  },

  /** Handles a 401 response to a request that was sent with the given token. */
  rejected(token: string) {
    if (token !== this.token) return;
    const [successor] = successors();
    if (successor) return this.signIn(successor);
    this.expired ||= this.cookie;
    if (this.prompt.value) return; // the sign-in page reports its own failures
    if (token) this.signOut("The token has expired or was revoked.");
    else this.signOut(this.expired ? "Your session has expired." : "This server requires a token.");
  },
};

// The API token of a request. It comes from a file, a fixed string or a function.
import { messageOf, RowlockError } from "../errors.js";
import { type Connection, firstToken } from "./connection.js";

/** An HTTP header can contain only printable ASCII. */
const UNPRINTABLE = /[^ -~]/;

/** Returns the token for the next request. Only a token function makes it a promise, so other requests are written at once. */
export function currentToken(connection: Connection): string | undefined | Promise<string | undefined> {
  const { token, tokenFile } = connection;
  if (tokenFile) return checked(firstToken(tokenFile));
  if (typeof token === "function") return callersToken(connection);
  return checked(token);
}

/** Returns the result of the token function, which may depend on the asynchronous context. Without one, all callers are alike. */
export async function callersToken({ token, tokenFile }: Connection): Promise<string | undefined> {
  if (tokenFile || typeof token !== "function") return undefined;

  const given = await Promise.try(token).catch((cause) => {
    throw new RowlockError("denied", `the token function failed: ${messageOf(cause)}`, { cause });
  });
  return checked(given ?? "");
}

function checked(token: string | undefined): string | undefined {
  if (token && UNPRINTABLE.test(token)) throw new RowlockError("denied", "the token contains an invalid character");
  return token;
}

// What the user must read after a change of a token: its secret, which exists nowhere else, and the tokens that outlive a revocation.
// The notice is not one of the page's dialogs, so that it survives sign-in, navigation, other dialogs and a reload.

import { useLayoutEffect, useRef } from "preact/hooks";
import { count } from "./format";
import { toFailure } from "./http";
import type { IssuedTokens, RotateTokenResponse } from "./schema";
import { newSecret } from "./secret";
import { session } from "./session";
import { announceRotation } from "./share-token";
import { Store, useStore } from "./store";
import { Button } from "./ui/basics";
import { Command } from "./ui/command";
import "./token-notice.css";

interface Notice {
  name: string;
  secrets: string[];
  /** Whether the server has not confirmed the secrets. There is one for each distinct request. */
  uncertain?: boolean;
  /** Whether the form was changed after the request that created the token. */
  superseded?: boolean;
  stillValid?: IssuedTokens | null;
}

const noticeKey = "rowlock.notice";
const notice = new Store<Notice | null>(JSON.parse(sessionStorage.getItem(noticeKey) ?? "null"));
notice.subscribe(() => sessionStorage.setItem(noticeKey, JSON.stringify(notice.value)));
const formOpen = new Store(false);

/** Lists the tokens that a revoked one has created, if there are any. */
export function showStillValid(name: string, stillValid: IssuedTokens | null | undefined) {
  notice.set(stillValid?.total ? { name, secrets: [], stillValid } : null);
}

/** Shows the secret of a token that turns out to exist, although its request got no response. */
export function confirmSecret(name: string, id: string, superseded: boolean) {
  notice.set({ name, secrets: notice.value?.secrets.filter((secret) => secret.startsWith(`rowlock_${id}_`)) ?? [], superseded });
}

type Register = (stored: { id: string; hash: string }) => Promise<Partial<RotateTokenResponse>>;

/**
 * Returns a function that generates a token and registers its hash. A repeated request has the same token, so the server recognizes it.
 * Unless the server has refused the token, it is shown when the form closes. If it replaces the user's own, the session continues with it.
 */
export function useNewToken(name: string, own = false) {
  const generated = useRef(new Map<string, ReturnType<typeof newSecret>>()).current; // by request ID
  useLayoutEffect(() => {
    formOpen.set(true);
    return () => formOpen.set(false);
  }, []);
  return async (request: string, register: Register) => {
    const { secret, stored } = generated.get(request) ?? newSecret();
    generated.set(request, { secret, stored });
    const before = notice.value;
    notice.set({ name, secrets: [...new Set([...(before?.secrets ?? []), secret])], uncertain: true });
    if (own) announceRotation(secret);
    try {
      const { still_valid } = await register(stored);
      notice.set({ name, secrets: [secret], stillValid: still_valid });
      if (own) session.signIn(secret);
    } catch (e) {
      const { transient, reason } = toFailure(e);
      // If the name belongs to another token, an earlier attempt with this secret has failed too.
      const others = before?.secrets.filter((other) => reason !== "token_exists" || other !== secret) ?? [];
      if (!transient) notice.set(before && others.length > 0 ? { ...before, secrets: others } : null);
      throw e;
    }
  };
}

export function TokenNotice() {
  const current = useStore(notice);
  return !useStore(formOpen) && current ? <Shown key={current.secrets.length} {...current} /> : null;
}

function Shown({ name, secrets, uncertain, superseded, stillValid }: Notice) {
  const box = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => box.current?.showModal(), []);
  const hasSecret = secrets.length > 0;
  const done = () => showStillValid(name, hasSecret ? stillValid : null);
  return (
    <dialog
      ref={box}
      aria-labelledby="notice-title"
      onCancel={(e) => hasSecret && e.preventDefault()}
      onClose={() => (hasSecret ? box.current?.showModal() : done())} // a second Escape cannot be prevented
    >
      <div class="sheet">
        <form>
          <h2 id="notice-title">{hasSecret ? `Token for ${name}` : "Still valid"}</h2>
          {superseded && (
            <p class="error">
              Your earlier attempt created this token, although its response was lost. What you changed in the form afterward was not saved.
            </p>
          )}
          {hasSecret ? <Secrets of={secrets} uncertain={uncertain} /> : stillValid && <StillValid name={name} of={stillValid} />}
          <footer>
            <Button look="main" onClick={(e) => e.detail < 2 && done()}>
              {hasSecret ? "Done" : "Close"}
            </Button>
          </footer>
        </form>
      </div>
    </dialog>
  );
}

function Secrets({ of: secrets, uncertain }: { of: string[]; uncertain: boolean | undefined }) {
  return (
    <>
      {uncertain && (
        <p class="error">
          The server did not confirm the change, so this token may or may not be valid. Test it with <code>rowlock token whoami</code>.
        </p>
      )}
      <p>Copy the token now. It is shown only once, and the cluster stores only its hash.</p>
      {secrets.map((secret) => (
        <div key={secret} class="secret">
          <Command text={secret} />
        </div>
      ))}
      <p class="faint">
        Programs read it from the file that <code>--token-file</code> names, or from <code>ROWLOCK_TOKEN</code>.
      </p>
    </>
  );
}

function StillValid({ name, of: { tokens, total } }: { name: string; of: IssuedTokens }) {
  return (
    <>
      <p>{name} created these tokens, directly or indirectly. Revoke any that you don't trust.</p>
      <ul>
        {tokens.map((t) => (
          <li key={`${t.name} ${t.id}`}>
            {t.name}, created by {t.created_by} <span class="faint">{t.id}</span>
          </li>
        ))}
      </ul>
      {total > tokens.length && <p>And {count(total - tokens.length)} more.</p>}
    </>
  );
}

// The tokens that outlive the revocation of their creator.

import { count } from "./format";
import type { IssuedTokens } from "./schema";
import { Button } from "./ui/basics";
import { show } from "./ui/dialog";

/** Lists the tokens in a dialog, if there are any. */
export function showStillValid(name: string, issued: IssuedTokens | null | undefined) {
  if (!issued?.total) return;
  show((close) => (
    <form>
      <h2 id="dialog-title">Still valid</h2>
      <p>{name} created these tokens, directly or indirectly. Revoke any that you don't trust.</p>
      <ul>
        {issued.tokens.map((t) => (
          <li key={`${t.name} ${t.id}`}>
            {t.name}, created by {t.created_by} <span class="faint">{t.id}</span>
          </li>
        ))}
      </ul>
      {issued.total > issued.tokens.length && <p>And {count(issued.total - issued.tokens.length)} more.</p>}
      <footer>
        <Button look="main" onClick={close}>
          Close
        </Button>
      </footer>
    </form>
  ));
}

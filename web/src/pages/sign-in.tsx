import { useEffect, useState } from "preact/hooks";
import { beginSignIn, finishSignIn, issuers, mayRecover } from "../access";
import { get } from "../api";
import { Failure, toFailure } from "../http";
import { session } from "../session";
import { requestToken } from "../share-token";
import { Button } from "../ui/basics";
import { Field } from "../ui/field";
import { Mark } from "../ui/mark";
import "./sign-in.css";

const invalid = "The token is invalid.";

export function SignIn({ why }: { why: string }) {
  const [providers, setProviders] = useState<string[]>([]);
  const [token, set] = useState("");
  const [busy, setBusy] = useState(location.search !== ""); // the issuer has redirected here
  const [error, setError] = useState("");
  useEffect(() => {
    if (!location.search) requestToken();
    const recover = mayRecover();
    const start = async () => {
      const finished = await finishSignIn();
      const found = await issuers();
      setProviders(found);
      if (!finished && found[0] && recover) return beginSignIn(found[0], true); // returns at once if the user is still signed in there
      setBusy(false);
    };
    start().catch(async (e) => {
      setError(toFailure(e).message);
      setBusy(false);
      setProviders(await issuers().catch(() => []));
    });
  }, []);
  const submit = async (e: Event) => {
    e.preventDefault();
    if (/[^!-~]/.test(token.trim())) return setError(invalid); // fetch would refuse the header
    setBusy(true);
    setError("");
    const before = session.token;
    session.token = token.trim();
    try {
      await get("status", {});
      session.signIn(token.trim());
    } catch (e) {
      session.token = before;
      const refused = e instanceof Failure && e.status === 401;
      setError(refused ? invalid : toFailure(e).message);
      setBusy(false);
    }
  };
  const leave = (issuer: string) => {
    setBusy(true);
    setError("");
    beginSignIn(issuer, false).catch((e) => {
      setError(toFailure(e).message);
      setBusy(false);
    });
  };
  return (
    <main class="sign-in">
      <form onSubmit={submit}>
        <Mark />
        <h1>Sign in to Rowlock</h1>
        <p class="faint">{why}</p>
        {error && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        {providers.map((issuer, i) => (
          <Button key={issuer} look={i === 0 ? "main" : "quiet"} disabled={busy} onClick={() => leave(issuer)}>
            Sign in with {new URL(issuer).host}
          </Button>
        ))}
        {providers.length > 0 && <p class="faint">Or use a token:</p>}
        <Field label="Token" hint="The browser keeps it until you close the dashboard's tabs.">
          <input
            type="password"
            autocomplete="off"
            spellcheck={false}
            required
            autofocus={providers.length === 0}
            value={token}
            onInput={(e) => set(e.currentTarget.value)}
          />
        </Field>
        <Button type="submit" look={providers.length > 0 ? "quiet" : "main"} disabled={busy || !token.trim()}>
          Sign in
        </Button>
      </form>
    </main>
  );
}

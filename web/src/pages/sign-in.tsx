import { useEffect, useState } from "preact/hooks";
import { beginSignIn, finishSignIn, issuers, mayRecover } from "../access";
import { get } from "../api";
import { Failure } from "../http";
import { session } from "../session";
import { Button } from "../ui/basics";
import { Field } from "../ui/field";
import { Mark } from "../ui/mark";
import "./sign-in.css";

const tell = (e: unknown) => (e instanceof Error ? e.message : String(e));

export function SignIn({ why }: { why: string }) {
  const [by, setBy] = useState<string[]>([]); // who else signs people in
  const [token, set] = useState("");
  const [busy, setBusy] = useState(location.search !== ""); // the issuer has sent the browser back
  const [error, setError] = useState("");
  useEffect(() => {
    const recover = mayRecover();
    const start = async () => {
      const finished = await finishSignIn();
      const found = await issuers();
      setBy(found);
      if (!finished && found[0] && recover) return beginSignIn(found[0], true); // whoever is signed in there still comes back at once
      setBusy(false);
    };
    start().catch(async (e) => {
      setError(tell(e));
      setBusy(false);
      setBy(await issuers().catch(() => []));
    });
  }, []);
  const submit = async (e: Event) => {
    e.preventDefault();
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
      setError(refused ? "The server doesn't know this token." : tell(e));
      setBusy(false);
    }
  };
  const leave = (issuer: string) => {
    setBusy(true);
    setError("");
    beginSignIn(issuer, false).catch((e) => {
      setError(tell(e));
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
        {by.map((issuer, i) => (
          <Button key={issuer} look={i === 0 ? "main" : "quiet"} disabled={busy} onClick={() => leave(issuer)}>
            Sign in with {new URL(issuer).host}
          </Button>
        ))}
        {by.length > 0 && <p class="faint">Or with a token:</p>}
        <Field label="Token" hint="It is kept until you close this tab.">
          <input
            type="password"
            autocomplete="off"
            spellcheck={false}
            required
            autofocus={by.length === 0}
            value={token}
            onInput={(e) => set(e.currentTarget.value)}
          />
        </Field>
        <Button type="submit" look={by.length > 0 ? "quiet" : "main"} disabled={busy || !token.trim()}>
          Sign in
        </Button>
      </form>
    </main>
  );
}

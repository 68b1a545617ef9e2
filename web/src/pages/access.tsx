// The tokens and their grants. The audit log tab is in audit.tsx.

import { KeyRound, Pencil, Plus, RotateCw, Trash2 } from "lucide";
import { del } from "../api";
import { count, plural } from "../format";
import { unlessRemoved } from "../mutation";
import { useGet } from "../query";
import { go, href, type Route } from "../route";
import type { Grant, Token, TokenSecret } from "../schema";
import { unix, useNow } from "../time";
import { changeGrants, newToken, rotateToken } from "../token-form";
import { showStillValid } from "../token-notice";
import { Button, Empty, Page, Panel, Pending, Tag, When } from "../ui/basics";
import { ask } from "../ui/dialog";
import { note } from "../ui/notes";
import { Tabs } from "../ui/tabs";
import { Audit, onlyUser } from "./audit";
import "./access.css";

const tabs = [
  { id: "", name: "Tokens" },
  { id: "audit", name: "Audit log" },
];

export function Access({ route }: { route: Route }) {
  const at = route.path[1] === "audit" ? "audit" : "";
  return (
    <Page
      title="Access"
      actions={
        !at && (
          <Button icon={Plus} look="main" onClick={newToken}>
            New token
          </Button>
        )
      }
    >
      <div class="bar">
        <Tabs label="View" of={tabs} at={at} choose={(id) => go(href(id ? ["access", id] : ["access"]))} />
      </div>
      {at ? <Audit route={route} /> : <Tokens />}
    </Page>
  );
}

function Tokens() {
  const { data, error } = useGet("tokens", { limit: 1000 });
  const who = useGet("whoami", {}, { every: 60_000 }).data;
  if (!data) return <Pending error={error} />;
  return (
    <>
      {who && !who.access_control && (
        <div class="why">
          <div>
            Anyone who can reach this cluster has full access. To require tokens, start its members with <code>--bootstrap-token-file</code>
            .
          </div>
        </div>
      )}
      {data.tokens.length === 0 ? (
        <Empty icon={KeyRound} title="No tokens yet">
          <p>Create a token for each program and person, with only the roles and queues that it needs.</p>
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table class="tokens stacked">
              <thead>
                <tr>
                  <th>Name</th>
                  <th>Grants</th>
                  <th class="n">Last used</th>
                  <th class="n">Expires</th>
                  <th>
                    <span class="hidden">Actions</span>
                  </th>
                </tr>
              </thead>
              <tbody>
                {data.tokens.map((t) => (
                  <Row key={t.name} of={t} own={who?.name === t.name} />
                ))}
              </tbody>
            </table>
          </div>
          {data.next_cursor && <p class="none">Showing the first {count(data.tokens.length)} by name.</p>}
        </Panel>
      )}
    </>
  );
}

function Row({ of: t, own }: { of: Token; own: boolean }) {
  return (
    <tr>
      <th scope="row">
        <a href={href(["access", "audit"], { who: t.group ? t.name : onlyUser(t.name) })} title={`Audit log of ${t.name}`}>
          {t.name}
        </a>{" "}
        {own && <Tag tone="accent">You</Tag>}
        {t.description && <small>{t.description}</small>}
        {t.subject && <small>Signs in as {t.subject}</small>}
        {t.group && <small>Members of OIDC group {t.group}</small>}
      </th>
      <td>
        <ul class="grants">
          {t.grants.map((g, i) => (
            <li key={i}>
              <Tag tone={g.role === "admin" ? "warn" : ""}>{g.role}</Tag> <span class="faint">{queuesOf(g)}</span>
            </li>
          ))}
          {t.max_rate > 0 && <li class="faint">At most {plural(t.max_rate, "request")} per second</li>}
        </ul>
      </td>
      <td class="n">
        {t.secrets.map((s) => (
          <div key={s.id} data-is="Used">
            {s.last_used_at ? <When at={s.last_used_at} /> : <span class="faint">Never</span>}
          </div>
        ))}
      </td>
      <td class="n">
        {t.expires_at && <End of={t} />}
        {t.secrets.map((s) => (
          <End key={s.id} of={s} />
        ))}
      </td>
      <td class="n">
        <Button small icon={Pencil} aria-label={`Edit the grants of ${t.name}`} title="Edit grants" onClick={() => changeGrants(t, own)} />{" "}
        {!t.subject && !t.group && (
          <Button small icon={RotateCw} aria-label={`Rotate ${t.name}`} title="Rotate" onClick={() => rotateToken(t)} />
        )}{" "}
        <Button small icon={Trash2} aria-label={`Revoke ${t.name}`} title="Revoke" onClick={() => revoke(t, own)} />
      </td>
    </tr>
  );
}

const queuesOf = (g: Grant) => (g.queues.length === 0 || g.queues.includes("*") ? "all queues" : g.queues.join(", "));

const week = 7 * 86400;

function End({ of: s }: { of: Pick<TokenSecret, "expires_at"> }) {
  const now = useNow();
  if (!s.expires_at)
    return (
      <div class="faint" data-is="Expires">
        Never
      </div>
    );
  const left = unix(s.expires_at) - now;
  return (
    <div data-is="Expires">
      {left < 0 ? (
        <Tag tone="bad">Expired</Tag>
      ) : left < week ? (
        <Tag tone="warn">
          <When at={s.expires_at} />
        </Tag>
      ) : (
        <When at={s.expires_at} />
      )}
    </div>
  );
}

const revoke = (t: Token, own: boolean) =>
  ask({
    title: `Revoke ${t.name}?`,
    text: (
      <>
        {own && "You are signed in with this token and will be signed out. "}The token stops working immediately on all members, and its
        connections are closed.
      </>
    ),
    action: "Revoke",
    danger: true,
    async run(_, repeated) {
      const response = await del("tokens/{name}", { name: t.name }).catch(unlessRemoved(repeated));
      showStillValid(t.name, response?.still_valid);
      note(response ? `Revoked ${t.name}` : `Revoked ${t.name}. Any tokens that it created are still valid.`);
    },
  });

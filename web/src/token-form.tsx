// The dialogs that create and change tokens. token-notice.tsx shows their secrets.

import { Plus, X } from "lucide";
import { useState } from "preact/hooks";
import { makesAdmin } from "./access";
import { post, put } from "./api";
import { Failure, toFailure } from "./http";
import { findInList } from "./listing";
import { readName } from "./name";
import type { Grant, Token } from "./schema";
import { session } from "./session";
import { confirmSecret, useNewToken } from "./token-notice";
import { Button, Warning } from "./ui/basics";
import { Form, show } from "./ui/dialog";
import { listProblem, namesIn, useDraft } from "./ui/draft";
import { inUse, useEdit } from "./ui/edit";
import { ChangedTo, NameField, NumberField, SelectField, TextField } from "./ui/field";
import "./token-form.css";

export const newToken = () => show((close) => <Create close={close} />);
export const rotateToken = (of: Token) => show((close) => <Rotate of={of} close={close} />);
export const changeGrants = (of: Token, own: boolean) => show((close) => <Change of={of} own={own} close={close} />);

const day = 86400;
const lives = { [30 * day]: "30 days", [90 * day]: "90 days", [365 * day]: "1 year", never: "Never" };
const overlaps = { 0: "Immediately", 3600: "After an hour", [day]: "After a day", [7 * day]: "After a week" };

function Create({ close }: { close: () => void }) {
  const producer: Typed[] = [{ role: "producer", queues: "" }];
  const { values, set, bind } = useDraft({ name: "", description: "", grants: producer, life: String(90 * day), rate: "" });
  const name = readName(values.name);
  const register = useNewToken(name);
  const token = {
    name,
    description: values.description,
    grants: values.grants.map(granted),
    ttl_seconds: Number(values.life) || 0,
    max_rate: Number(values.rate),
  };
  const [attempts] = useState(() => new Map<string, typeof token>()); // by the ID of their secret
  const run = async (request: string) => {
    for (const [id, sent] of attempts) {
      const created = (await findToken(sent.name))?.secrets.some((secret) => secret.id === id);
      if (created) return confirmSecret(sent.name, id, JSON.stringify(sent) !== JSON.stringify(token));
    }
    await register(request, (stored) =>
      post("tokens", { ...token, ...stored }).catch((e) => {
        const { transient, reason } = toFailure(e);
        if (transient) attempts.set(stored.id, token);
        throw reason === "token_exists" ? new Failure(inUse(name).message, 409, reason) : e;
      }),
    );
  };
  return (
    <Form title="New token" action="Create" close={close} run={run}>
      <div class="columns">
        <NameField placeholder="billing" {...bind("name")} />
        <TextField label="Description" name="description" placeholder="Invoice service" {...bind("description")} />
      </div>
      <Grants of={values.grants} change={(grants) => set("grants", grants)} />
      <div class="columns">
        <SelectField label="Expires after" options={lives} {...bind("life")} />
        <NumberField label="Requests per second" name="max_rate" placeholder="Unlimited" fractions {...bind("rate")} />
      </div>
    </Form>
  );
}

function Rotate({ of: t, close }: { of: Token; close: () => void }) {
  const { values, bind } = useDraft({ overlap: String(day) });
  const own = t.secrets.some(({ id }) => session.token.startsWith(`rowlock_${id}_`));
  const register = useNewToken(t.name, own);
  const run = (request: string) =>
    register(request, (stored) => post("tokens/{name}:rotate", { name: t.name, overlap_seconds: Number(values.overlap), ...stored }));
  return (
    <Form title={`Rotate ${t.name}`} action="Rotate" close={close} run={run}>
      <p>The new token has the same grants and lifetime as the old one.</p>
      <SelectField label="The old token expires" options={overlaps} {...bind("overlap")} />
    </Form>
  );
}

const findToken = (name: string) => findInList("tokens", (t) => t.name === name);

function Change({ of: t, own, close }: { of: Token; own: boolean; close: () => void }) {
  // All grants are one setting, because merging them could restore access that another admin has just removed.
  const { values, set, changedTo, save } = useEdit(t, {
    what: "token",
    read: findToken,
    fieldsOf: ({ name, grants }) => ({ name, grants: grants.map(typed) }),
    settingsOf: ({ grants }) => ({ grants: grants.map(granted) }),
  });
  const run = () => save((changes, etag) => put("tokens/{name}/grants", { name: t.name, ...changes, etag }));
  const theirs = changedTo("grants")?.map((g) => `${g.role} on ${g.queues || "all queues"}`);
  const locksOut = own && !makesAdmin(values.grants.map(granted));
  return (
    <Form title={`Grants of ${t.name}`} action={locksOut ? "Give up admin access" : "Save"} danger={locksOut} close={close} run={run}>
      <Grants of={values.grants} change={(grants) => set("grants", grants)} />
      {theirs && (
        <p>
          <ChangedTo text={theirs.join("; ")} />
        </p>
      )}
      {locksOut && <Warning>You are signed in with this token. Without the admin role on all queues, you cannot undo this change.</Warning>}
    </Form>
  );
}

/** A grant while it is edited. */
interface Typed {
  role: string;
  queues: string;
}

const typed = (g: Grant): Typed => ({ role: g.role, queues: g.queues.includes("*") ? "" : g.queues.join(", ") });
const granted = (t: Typed): Grant => ({ role: t.role, queues: namesIn(t.queues) });

const roles: [name: string, may: string][] = [
  ["viewer", "sees tasks and queues, without payloads, results or output"],
  ["reader", "also sees payloads, results and output"],
  ["enqueuer", "only enqueues tasks"],
  ["producer", "enqueues and cancels tasks, and sees their outcomes"],
  ["worker", "only runs tasks"],
  ["operator", "changes tasks, queues and schedules"],
  ["admin", "has full access, including tokens and backups"],
];

const queuesProblem = (g: Typed) => (listProblem(g.queues) ? `The list of queues ${listProblem(g.queues)}` : "");

function Grants({ of, change }: { of: Typed[]; change: (next: Typed[]) => void }) {
  const set = (i: number, next: Partial<Typed>) => change(of.map((g, at) => (at === i ? { ...g, ...next } : g)));
  return (
    <fieldset class="grant-list">
      <legend>Grants</legend>
      {of.map((g, i) => (
        <div key={i}>
          <select aria-label="Role" value={g.role} onChange={(e) => set(i, { role: e.currentTarget.value })}>
            {roles.map(([name]) => (
              <option key={name}>{name}</option>
            ))}
          </select>
          <input
            aria-label={`Queues of the ${g.role}`}
            autocomplete="off"
            placeholder="All queues, or billing.*, mail"
            ref={(input) => input?.setCustomValidity(queuesProblem(g))}
            value={g.queues}
            onInput={(e) => set(i, { queues: e.currentTarget.value })}
          />
          {of.length > 1 && (
            <Button look="quiet" icon={X} aria-label={`Remove ${g.role}`} onClick={() => change(of.filter((_, at) => at !== i))} />
          )}
          <small>{roles.find(([name]) => name === g.role)?.[1]}</small>
        </div>
      ))}
      {of.length < 20 && (
        <Button small look="quiet" icon={Plus} onClick={() => change([...of, { role: "reader", queues: "" }])}>
          Add a role
        </Button>
      )}
    </fieldset>
  );
}

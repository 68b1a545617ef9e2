// Basic components that all pages use.

import { Check, Copy, type IconNode, TriangleAlert } from "lucide";
import type { ButtonHTMLAttributes, ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Method, may } from "../access";
import { word } from "../format";
import type { Failure } from "../http";
import { dateTime, relative, upcoming, useNow } from "../time";
import { Icon } from "./icon";
import "./basics.css";

export function Page({
  title,
  above,
  actions,
  children,
}: {
  title: ComponentChildren;
  above?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <>
      <header class="head">
        <div class="grow">
          {above && <div class="above">{above}</div>}
          <h1 tabIndex={-1}>{title}</h1>
        </div>
        {actions && <div class="actions">{actions}</div>}
      </header>
      {children}
    </>
  );
}

export type ButtonProps = Omit<ButtonHTMLAttributes, "icon"> & {
  icon?: IconNode;
  look?: "main" | "danger" | "quiet";
  small?: boolean;
  needs?: Method; // the button is hidden from users who may not call it
  queue?: string | undefined; // the queue that the grant must cover; by default, any
};

export function Button({ icon, look, small, needs, queue, children, ...rest }: ButtonProps) {
  if (needs && !may(needs, queue)) return null;
  return (
    <button type="button" {...rest} class={`button ${look ?? ""} ${small ? "small" : ""} ${children ? "" : "bare"} ${rest.class ?? ""}`}>
      {icon && <Icon of={icon} size={small ? 14 : 16} />}
      {children && <span>{children}</span>}
    </button>
  );
}

export function State({ of, label = word(of) }: { of: string; label?: string | undefined }) {
  return (
    <span class={`state is-${of}`}>
      <i />
      {label}
    </span>
  );
}

export type Tone = "" | "good" | "bad" | "warn" | "accent";

export function Tag({ children, tone = "" }: { children: ComponentChildren; tone?: Tone }) {
  return <span class={`tag ${tone}`}>{children}</span>;
}

/** A relative time. Its tooltip has the exact one. Set future where the text around it cannot refer to the past. */
export function When({ at, future = false }: { at: string | undefined; future?: boolean }) {
  const now = useNow();
  if (!at) return <span class="faint">–</span>;
  return (
    <time dateTime={at} title={dateTime(at)}>
      {future ? upcoming(at, now) : relative(at, now)}
    </time>
  );
}

export function Panel({
  title,
  actions,
  children,
  flush,
}: {
  title?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
  flush?: boolean;
}) {
  return (
    <section class={`panel ${flush ? "flush" : ""}`}>
      {title && (
        <header>
          <h2>{title}</h2>
          {actions}
        </header>
      )}
      {children}
    </section>
  );
}

export function Empty({ icon, title, children }: { icon: IconNode; title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <Icon of={icon} size={28} />
      <h2>{title}</h2>
      {children && <div>{children}</div>}
    </div>
  );
}

/** Shows why a request failed. */
export function Problem({ error }: { error: Failure }) {
  return (
    <div class="problem" role="alert">
      <Icon of={TriangleAlert} />
      <div>
        <strong>{error.message}</strong>
        {error.transient && <div class="faint">Retrying automatically.</div>}
      </div>
    </div>
  );
}

/** Shown until data arrives: an error, or a placeholder that keeps the layout stable. */
export function Pending({ error, rows = 6 }: { error?: Failure | undefined; rows?: number }) {
  if (error) return <Problem error={error} />;
  return (
    <div class="skeleton" aria-busy="true">
      {Array.from({ length: rows }, (_, i) => (
        <div key={i} />
      ))}
      <span class="hidden">Loading</span>
    </div>
  );
}

export function CopyButton({ text, what }: { text: string | (() => string); what: string }) {
  const [done, set] = useState(false);
  useEffect(() => {
    if (!done) return;
    const timer = setTimeout(() => set(false), 1500);
    return () => clearTimeout(timer);
  }, [done]);
  return (
    <Button
      small
      look="quiet"
      icon={done ? Check : Copy}
      aria-label={done ? "Copied" : `Copy ${what}`}
      title={`Copy ${what}`}
      onClick={async () => set(await copy(typeof text === "string" ? text : text()))}
    />
  );
}

/** Without TLS there is no clipboard API, so this falls back to execCommand. */
async function copy(text: string): Promise<boolean> {
  if (navigator.clipboard) {
    await navigator.clipboard.writeText(text);
    return true;
  }
  const area = document.createElement("textarea");
  area.value = text;
  (document.querySelector("dialog[open]") ?? document.body).append(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  return done;
}

export function Facts({ children }: { children: ComponentChildren }) {
  return <dl class="facts">{children}</dl>;
}

/** A row of Facts. It is omitted if it has no value. */
export function Fact({ name, children }: { name: string; children?: ComponentChildren }) {
  if (
    children === undefined ||
    children === null ||
    children === "" ||
    children === false ||
    (Array.isArray(children) && children.length === 0)
  )
    return null;
  return (
    <div>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </div>
  );
}

export const Warning = ({ children }: { children: ComponentChildren }) => (
  <div class="problem">
    <Icon of={TriangleAlert} />
    <div>{children}</div>
  </div>
);

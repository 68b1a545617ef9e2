// A labelled field of a form, and what the API says is wrong with it.

import { type ComponentChildren, createContext } from "preact";
import { useContext, useLayoutEffect, useRef } from "preact/hooks";
import "./field.css";

/** What the API refuses. Its message begins with the field's name: spec.time_zone "Berln" is unknown. */
export interface Refusal {
  text: string;
  fields: Set<string>; // those that can show it
}

export const Refused = createContext<Refusal>({ text: "", fields: new Set() });

/** What a message says about a field, after its name; undefined: it is about something else. */
export const about = (message: string, field: string) =>
  message.startsWith(field) && !/^[\w.]/.test(message.slice(field.length)) ? message.slice(field.length) : undefined;

interface Props {
  label: string;
  name?: string; // the API's
  hint?: ComponentChildren;
  children: ComponentChildren;
}

export function Field({ label, name, hint, children }: Props) {
  const refusal = useContext(Refused);
  const box = useRef<HTMLLabelElement>(null);
  if (name) refusal.fields.add(name);
  const wrong = name && about(refusal.text, name);
  useLayoutEffect(() => {
    if (wrong) box.current?.control?.setAttribute("aria-invalid", "true");
    else box.current?.control?.removeAttribute("aria-invalid");
  }, [wrong]);
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: the control is one of the children
    <label class="field" ref={box}>
      <span>{label}</span>
      {children}
      {wrong ? (
        <small class="error" aria-live="polite">
          {label}
          {wrong}
        </small>
      ) : (
        hint && <small>{hint}</small>
      )}
    </label>
  );
}

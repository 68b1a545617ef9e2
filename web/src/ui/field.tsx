// A labelled form field that shows its validation error.

import { type ComponentChildren, createContext } from "preact";
import { useContext, useLayoutEffect, useRef } from "preact/hooks";
import "./field.css";

/** A validation error. It begins with the field's name: spec.time_zone "Berln" is unknown. */
export interface Refusal {
  text: string;
  fields: Set<string>; // the fields that can show it
}

export const Refused = createContext<Refusal>({ text: "", fields: new Set() });

/** Returns the message without the field's name, or undefined if it is about another field. */
export const about = (message: string, field: string) =>
  message.startsWith(field) && !/^[\w.]/.test(message.slice(field.length)) ? message.slice(field.length) : undefined;

interface Props {
  label: string;
  name?: string; // the field's name in the API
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

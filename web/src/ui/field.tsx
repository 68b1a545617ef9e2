// The labelled fields of forms. Each shows its own error, and keeps its form from being submitted with input that would be lost.

import { type ComponentChildren, createContext } from "preact";
import { useContext, useLayoutEffect, useRef, useState } from "preact/hooks";
import { readName, trim } from "../name";
import { ambiguity } from "./draft";
import type { Refusal, Wording } from "./refusal";
import "./field.css";

/** What a form shares with its fields. */
export const FormErrors = createContext<{
  fields: Map<string, Wording>; // by their names in the API
  refusal?: Refusal;
  invalid?: Element; // the control that kept the form from being submitted
  failure?: object; // is another one after each failed attempt to submit
}>({ fields: new Map() });

interface FieldProps extends Wording {
  /** The field's name in the API's errors. Separate several with spaces. */
  name?: string;
  hint?: ComponentChildren;
  /** Why the input cannot be submitted, as the rest of a sentence that begins with the label. */
  problem?: string | false;
  /** The stored value, if it has changed since the form opened. */
  changedTo?: string | undefined;
}

export function Field({ label, scale, name, hint, problem, changedTo, children }: FieldProps & { children: ComponentChildren }) {
  const { fields, refusal, invalid, failure } = useContext(FormErrors);
  const box = useRef<HTMLLabelElement>(null);
  const control = () => box.current?.control as HTMLInputElement | undefined;
  useLayoutEffect(() => {
    const names = name?.split(" ") ?? [];
    for (const each of names) fields.set(each, { label, scale });
    return () => {
      for (const each of names) fields.delete(each);
    };
  }, [name, label, scale]);

  let error = refusal?.field?.label === label ? refusal.text : "";
  if (invalid && invalid === control()) error = problem ? `${label} ${problem}` : `${label}: ${control()?.validationMessage}`;
  useLayoutEffect(() => {
    control()?.setCustomValidity(problem || "");
    if (error) control()?.setAttribute("aria-invalid", "true");
    else control()?.removeAttribute("aria-invalid");
  });
  useLayoutEffect(() => {
    const failed = failure && (invalid ? invalid === control() : error);
    if (failed || changedTo !== undefined) box.current?.closest("details")?.setAttribute("open", "");
    if (failed) control()?.focus();
  }, [failure]);
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: the control is one of the children
    <label class="field" ref={box}>
      <span>{label}</span>
      {children}
      {changedTo !== undefined && <ChangedTo text={changedTo} />}
      {error ? (
        <small class="error" aria-live="polite">
          {error}
        </small>
      ) : (
        hint && <small>{hint}</small>
      )}
    </label>
  );
}

export const ChangedTo = ({ text }: { text: string }) => (
  <small class="changed-to">{text ? `Changed elsewhere to: ${text}` : "Cleared elsewhere"}</small>
);

/** What useDraft's bind returns. */
export interface Bound {
  value: string;
  onInput: (e: { currentTarget: { value: string } }) => void;
}

interface TextProps extends FieldProps, Bound {
  required?: boolean;
  /** The setting that this field lacks to have an effect. What the user has typed is then refused, not dropped. */
  needs?: string | false;
  /** Hides the field while it lacks that setting, unless the user has typed in it. */
  conditional?: boolean;
  /** The lines of a text area. */
  rows?: number;
  type?: "datetime-local";
  max?: string;
  inputMode?: "numeric" | "decimal";
  placeholder?: string;
  list?: string;
  class?: string;
  disabled?: boolean;
}

/** It has no maxLength, with which a browser silently cuts pasted text. */
export function TextField({ label, scale, name, hint, problem, changedTo, required, needs, conditional, rows, type, ...input }: TextProps) {
  const [initial] = useState(input.value);
  const typed = input.value !== "" && input.value !== initial;
  if (needs && conditional && !typed) return null;
  const unused = typed && needs && `has no effect without ${needs}. Change that, or clear this field.`;
  const missing = required && !needs && !trim(input.value) && "is required.";
  const shared = { ...input, autocomplete: "off", spellcheck: false, "aria-required": required };
  return (
    <Field label={label} scale={scale} name={name} hint={hint} problem={unused || missing || problem} changedTo={changedTo}>
      {rows ? <textarea rows={rows} {...shared} /> : <input type={type as "text"} {...shared} />}
    </Field>
  );
}

export const isName = (name: string) => /^[A-Za-z0-9][\w.-]*$/.test(name);

/** The name of a new schedule, token or alert. It is checked here, because it becomes part of a URL. */
export function NameField(props: Bound & { placeholder?: string }) {
  const problem = !isName(readName(props.value)) && "must start with a letter or digit, and may also have dots, underscores and hyphens.";
  return <TextField label="Name" name="name" required problem={problem} {...props} />;
}

interface NumberProps extends TextProps {
  fractions?: boolean;
  /** Accepts 0. In most fields, the API would take it for the default. */
  zero?: boolean;
}

/** It is a text input, because a browser's number input drops the characters that it does not expect: 1,5 becomes 15. */
export function NumberField({ fractions, zero, ...props }: NumberProps) {
  const text = props.value.trim();
  const isNumber = (fractions ? /^(\d+\.?\d*|\.\d+)(e-\d)?$/ : /^\d+$/).test(text) && Number(text) <= Number.MAX_SAFE_INTEGER;
  let problem = "";
  if (!isNumber) problem = fractions ? "must be a number such as 2 or 1.5." : "must be a whole number such as 2.";
  else if (!zero && Number(text) === 0)
    problem = props.required ? "must be more than 0." : "must be more than 0, or empty for the default.";
  return (
    <TextField
      {...props}
      inputMode={fractions ? "decimal" : "numeric"}
      problem={props.value !== "" && (problem || ambiguity(text) || props.problem)}
    />
  );
}

/** The options map values to their labels. */
export function SelectField({ options, value, onInput, ...field }: FieldProps & Bound & { options: Record<string, string> }) {
  return (
    <Field {...field} changedTo={field.changedTo && options[field.changedTo]}>
      <select value={value} onInput={onInput}>
        {Object.entries(options).map(([option, label]) => (
          <option key={option} value={option}>
            {label}
          </option>
        ))}
      </select>
    </Field>
  );
}

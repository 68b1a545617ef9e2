import { useState } from "preact/hooks";
import { keepLineEnds, withLF } from "./text-change";

type TextKey<T> = { [K in keyof T]: T[K] extends string ? K : never }[keyof T];

/** The values of a form's fields. A form that changes a resource gets them from useEdit. */
export function useDraft<T extends object>(initial: T) {
  const [values, setValues] = useState(initial);
  return {
    values,
    set: <K extends keyof T>(key: K, value: T[K]) => setValues((now) => ({ ...now, [key]: value })),
    /** Returns the props of the field's input. */
    bind: (key: TextKey<T>) => ({
      value: withLF(String(values[key])),
      onInput: ({ currentTarget: { value } }: { currentTarget: { value: string } }) =>
        setValues((now) => ({ ...now, [key]: keepLineEnds(String(now[key]), value) })),
    }),
  };
}

/** The value of a number input whose field must be omitted for the default, because 0 is invalid. */
export const optionalNumber = (text: string) => (text ? Number(text) : undefined);

/** The names or patterns in an input that lists them. */
export const namesIn = (text: string) => text.split(/[\s,]+/).filter(Boolean);

/** The attributes of an input for the name of a queue, schedule, token or alert. */
export const nameInput = {
  required: true,
  pattern: "[A-Za-z0-9][A-Za-z0-9._\\-]*",
  title: "Letters, digits, dots, underscores and hyphens",
  autocomplete: "off",
} as const;

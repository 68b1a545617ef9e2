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

// A scale is the API's value for 1 in the form. Rounding hides the error of binary fractions.
const rounded = (n: number) => Number(n.toPrecision(15));

/** The text of a number field, which is empty if the API omits the value. */
export const optionalText = (n: number | string | undefined, scale = 1) => (n === undefined ? "" : String(rounded(Number(n) / scale)));

/** The text of a number field whose default is 0 in the API. */
export const numberText = (n: number | string | undefined, scale = 1) => optionalText(Number(n) || undefined, scale);

/** The value of a number field, which is omitted if the field is empty. */
export const optionalNumber = (text: string, scale = 1) => (text ? rounded(Number(text) * scale) : undefined);

/** The names or patterns in an input that lists them. */
export const namesIn = (text: string) => text.split(/[\s\u200b,]+/).filter(Boolean);

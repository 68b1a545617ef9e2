import { useState } from "preact/hooks";
import { keepLineEnds, withLF } from "./text-change";

export type TextKey<T> = { [K in keyof T]: T[K] extends string ? K : never }[keyof T];

/** The values of a form's fields. A form that changes a resource gets them from useEdit. */
export function useDraft<T extends object>(initial: T) {
  const [values, setValues] = useState(initial);
  return {
    values,
    setValues,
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

/** Whether a number's point could also separate thousands, as in 1.000. */
const isAmbiguous = (text: string) => /^[1-9]\d{0,2}\.\d{3}(?!\d)/.test(text.trim());

/** Refuses a text that begins with such a number. */
export const ambiguity = (text: string) =>
  isAmbiguous(text) && `is ambiguous: write ${text.trim().replace(".", "")}, or ${text.trim().replace(/\.\d+/, "$&0")} for the fraction.`;

/** The text of a number field, which is empty if the API omits the value. */
export function optionalText(n: number | string | undefined, scale = 1): string {
  const text = n === undefined ? "" : String(rounded(Number(n) / scale));
  return isAmbiguous(text) ? `${text}0` : text;
}

/** The text of a number field whose default is 0 in the API. */
export const numberText = (n: number | string | undefined, scale = 1) => optionalText(Number(n) || undefined, scale);

/** The value of a number field, which is omitted if the field is empty. */
export const optionalNumber = (text: string, scale = 1) => (text ? rounded(Number(text) * scale) : undefined);

/** The names or patterns in an input that lists them. */
export const namesIn = (text: string) => text.split(/[\s\u200b,]+/).filter(Boolean);

/** Refuses a list that has only separators, because an empty list often means all. */
export const listProblem = (text: string) => text !== "" && namesIn(text).length === 0 && "has no names. Enter one, or clear the field.";

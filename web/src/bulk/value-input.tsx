import { keepLineEnds, withLF } from "../ui/text-change";

interface Props {
  value: string;
  change: (value: string) => void;
  /** Whether the stored values have line breaks. */
  multiline?: boolean;
  changed?: boolean;
  placeholder?: string;
}

/** The input of a payload's field. An <input> would drop line breaks. In a value of one line, Enter still submits the form. */
export function ValueInput({ value, change, multiline, changed, placeholder }: Props) {
  const shown = withLF(value);
  const lines = shown.split("\n").length;
  return (
    <textarea
      class={changed ? "value-input changed" : "value-input"}
      rows={Math.min(lines, 8)}
      spellcheck={false}
      placeholder={placeholder}
      value={shown}
      onInput={(e) => change(keepLineEnds(value, e.currentTarget.value))}
      onKeyDown={(e) => {
        if (e.key !== "Enter" || e.shiftKey || e.isComposing || multiline || lines > 1) return;
        e.preventDefault();
        e.currentTarget.form?.querySelector<HTMLElement>("[type=submit]")?.click();
      }}
    />
  );
}

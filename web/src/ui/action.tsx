import { useMutation } from "../mutation";
import { Button, type ButtonProps } from "./basics";
import { note } from "./notes";

type Props = Omit<ButtonProps, "onClick"> & {
  run: (requestID: string) => Promise<unknown>;
  /** The notification after success, unless run shows its own. */
  done?: string;
};

/** A button that makes a change without confirmation. Give it a key if one place shows different actions. */
export function ActionButton({ run, done, disabled, ...rest }: Props) {
  const { mutate, pending } = useMutation(run, { onSuccess: () => done && note(done), onError: (e) => note(e.message, true) });
  // The first click of a double click may finish before the second one arrives.
  return <Button {...rest} disabled={disabled || pending} onClick={(e) => e.detail > 1 || mutate()} />;
}

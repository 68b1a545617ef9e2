// Modal dialogs. The browser's <dialog> element traps the focus and closes on Escape.

import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Run, useMutation } from "../mutation";
import { Store, useStore } from "../store";
import { Button, Warning } from "./basics";
import { FormErrors } from "./field";
import { note } from "./notes";
import { restate, type Wording } from "./refusal";
import "./dialog.css";

type Content = (close: () => void) => ComponentChildren;

const current = new Store<{ id: number; content: Content } | null>(null);
let nextID = 0;

/** Shows a dialog until its content or the user closes it. */
export const show = (content: Content) => current.set({ id: nextID++, content });

/** Shows the top of a dialog and focuses its first field, which may appear only when data has loaded. Call the result to stop waiting. */
function focusFirstField(dialog: HTMLDialogElement): () => void {
  const focus = () => {
    const first = dialog.querySelector<HTMLElement>(":is(input, select, textarea):enabled");
    first?.focus({ preventScroll: true });
    if (first) changes.disconnect();
  };
  const changes = new MutationObserver(focus);
  changes.observe(dialog, { childList: true, subtree: true });
  focus();
  dialog.scrollTop = 0;
  return () => changes.disconnect();
}

export function Dialogs() {
  const shown = useStore(current);
  const box = useRef<HTMLDialogElement>(null);
  const edited = useRef(false);
  useLayoutEffect(() => {
    if (!shown) return;
    const before = document.activeElement;
    const dialog = box.current;
    edited.current = false;
    dialog?.showModal();
    const unwatch = dialog && focusFirstField(dialog);
    return () => {
      unwatch?.();
      dialog?.close();
      if (before instanceof HTMLElement) before.focus();
    };
  }, [shown]);
  useEffect(() => {
    const navigated = () => current.set(null); // a dialog belongs to its page
    addEventListener("hashchange", navigated);
    return () => {
      removeEventListener("hashchange", navigated);
      current.set(null);
    };
  }, []);
  if (!shown) return null;
  const close = () => {
    if (current.value === shown) current.set(null);
  };
  return (
    <dialog
      ref={box}
      aria-labelledby="dialog-title"
      onClose={() => !box.current?.open && close()} // the event is late: the next dialog may be open by then
      onInput={(e) => {
        edited.current ||= e.target instanceof Element && e.target.closest("form") !== null;
      }}
      // A stray click on the backdrop must not discard input, and the second click of a double click is not meant for it.
      onMouseDown={(e) => e.target === box.current && e.detail < 2 && !edited.current && close()}
    >
      <div class="sheet" key={shown.id}>
        {shown.content(close)}
      </div>
    </dialog>
  );
}

interface Question<Answer> {
  title: string;
  text?: ComponentChildren;
  action: string;
  danger?: boolean;
  run: Run<Answer>;
  /** The notification after success. It is a function of the server's answer if a request can succeed in different ways. */
  done?: string | ((answer: Answer) => string);
}

/** Asks for confirmation of a change that cannot be undone or affects many tasks. */
export function ask<Answer>({ text, ...question }: Question<Answer>) {
  show((close) => (
    <Form {...question} close={close}>
      {text && <p>{text}</p>}
    </Form>
  ));
}

interface FormProps<Answer> extends Omit<Question<Answer>, "text"> {
  blocked?: boolean;
  close: () => void;
  /** A validation error that is known before the form is submitted. */
  refused?: string;
  children?: ComponentChildren;
}

/** The form of a dialog. It stays open until the request succeeds, and shows an error next to the field that it names. */
export function Form<Answer>({ title, action, danger, blocked, close, run, done, refused = "", children }: FormProps<Answer>) {
  const mutation = useMutation(run, {
    onSuccess(answer) {
      close();
      if (done) note(typeof done === "string" ? done : done(answer));
    },
  });
  const box = useRef<HTMLFormElement>(null);
  const [fields] = useState(() => new Map<string, Wording>());
  const [stopped, setStopped] = useState<{ at: Element }>(); // a new object for each attempt to submit
  const refusal = restate(mutation.error?.message ?? refused, fields);
  useLayoutEffect(() => {
    // After Enter in a long form, the error would be out of sight.
    if (mutation.error && !refusal.field) box.current?.querySelector("footer")?.scrollIntoView({ block: "nearest" });
  }, [mutation.error]);
  const stop = (e: Event) => {
    const at = box.current?.querySelector(".field :invalid");
    if (!at) return;
    e.preventDefault(); // the field shows the error, instead of the browser
    setStopped({ at });
  };
  const edit = () => {
    setStopped(undefined);
    mutation.reset();
  };
  const submit = (e: Event) => {
    e.preventDefault();
    mutation.mutate();
  };
  return (
    <form ref={box} onSubmit={submit} onInput={edit} onInvalidCapture={stop}>
      <h2 id="dialog-title">{title}</h2>
      <FormErrors.Provider value={{ fields, refusal, invalid: stopped?.at, failure: stopped ?? mutation.error }}>
        {children}
      </FormErrors.Provider>
      {refusal.text && !refusal.field && (
        <p class="error" role="alert">
          {refusal.text}
        </p>
      )}
      {mutation.mayApplyTwice && <Warning>Your earlier attempt may have succeeded. Submitting this form is a separate request.</Warning>}
      {mutation.inDoubt && !mutation.mayApplyTwice && <Warning>The change may have been made. Try again: it is not made twice.</Warning>}
      <footer>
        <Button onClick={close}>{action.startsWith("Cancel") ? "Close" : "Cancel"}</Button>
        <Button
          type="submit"
          look={danger ? "danger" : "main"}
          disabled={mutation.pending || blocked}
          autofocus={danger !== true}
          onClick={(e) => e.detail > 1 && e.preventDefault()} // a double click that opened the dialog does not confirm it
        >
          {action}
        </Button>
      </footer>
    </form>
  );
}

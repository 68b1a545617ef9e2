import { CopyButton } from "./basics";
import "./command.css";

/** A command for a terminal, to copy. */
export function Command({ text }: { text: string }) {
  return (
    <div class="command">
      <code tabIndex={0}>{text}</code>
      <CopyButton text={text} what="command" />
    </div>
  );
}

import "./mark.css";

export function Mark() {
  return (
    <svg class="mark" viewBox="0 0 32 32" width="22" height="22" aria-hidden="true">
      <rect width="32" height="32" rx="8" />
      <path d="M10 9v5.5a6 6 0 0 0 12 0V9M16 20.5V25" />
      <circle cx="16" cy="12.5" r="2.4" />
    </svg>
  );
}

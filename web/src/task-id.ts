/** Parses a typed task ID: 13 characters without I, L, O and U. I, L and O are read as the digits that they resemble. */
export function taskID(text: string): string | null {
  const id = text.trim().toUpperCase().replace(/[IL]/g, "1").replaceAll("O", "0");
  return /^[0-9A-HJKMNP-TV-Z]{13}$/.test(id) ? id : null;
}

// Gives a rebuilt error the class of the original. A journal has only the names of classes, and a worker that has never seen the error
// thrown must take the same path as one that has. So the class is taken from the handler's own `instanceof` test: subclasses of Error
// inherit its Symbol.hasInstance, which is defined when the first error of an unknown class is rebuilt. It changes no other result.

/** A class of errors. Its constructor is never called. */
export type ErrorClass = { readonly prototype: object };

// Shared by all copies of this package in a process.
const CLASSES = Symbol.for("rowlock.errorClasses");
const MAX_CLASSES = 16;

/** Returns the names of the classes that an object inherits from, the most specific first, without Error and Object. */
export function classNames(value: object): string[] {
  const names: string[] = [];
  for (let p = Object.getPrototypeOf(value); p && names.length < MAX_CLASSES; p = Object.getPrototypeOf(p)) {
    const name = Object.hasOwn(p, "constructor") ? String(p.constructor?.name) : "Object";
    if (name !== "Error" && name !== "Object") names.push(name);
  }
  return names;
}

/** Makes an error an instance of a class if the original was one, and reports whether it was. `recorded` is from `classNames`. */
export function adopt(error: object, recorded: readonly string[], { prototype }: ErrorClass): boolean {
  const names = classNames(Object.create(prototype));
  const offset = recorded.length - names.length;
  if (names.length === 0 || !names.every((name, i) => name === recorded[offset + i])) return false;
  if (names.length > classNames(error).length) Reflect.setPrototypeOf(error, prototype);
  return true;
}

/** Lets `instanceof` adopt the recorded classes that an error still lacks. */
export function adoptLater(error: object, recorded: readonly string[]): void {
  if (classNames(error).length >= recorded.length) return;
  Object.defineProperty(error, CLASSES, { value: recorded });
  const inherited = Error[Symbol.hasInstance];
  if (CLASSES in inherited) return;
  function hasInstance(this: ErrorClass, value: unknown): boolean {
    if (inherited.call(this, value)) return true;
    if (typeof value !== "object" || value === null || !Object.hasOwn(value, CLASSES)) return false;
    return adopt(value, (value as { [CLASSES]: string[] })[CLASSES], this);
  }
  const value = Object.assign(hasInstance, { [CLASSES]: true });
  Reflect.defineProperty(Error, Symbol.hasInstance, { value, configurable: true });
}

/**
 * Makes reading a property throw, because its value is missing and must not be mistaken for `undefined`. The property is not
 * enumerable, so the object can still be logged, copied and encoded.
 */
export function failOnRead<T extends object>(object: T, key: keyof T, error: () => unknown): void {
  Object.defineProperty(object, key, {
    configurable: true,
    enumerable: false,
    get(): never {
      throw error();
    },
    set(value: unknown): void {
      Object.defineProperty(object, key, { value, configurable: true, enumerable: true, writable: true });
    },
  });
}

/** Like `failOnRead`, but copying or encoding the object throws too, because nothing in a copy would show that the value is missing. */
export function failOnReadOrCopy<T extends object>(object: T, key: keyof T, error: unknown): void {
  failOnRead(object, key, () => error);
  Object.defineProperty(object, key, { enumerable: true });
}

/** A binary heap. An item for which `isCurrent` has become false is dropped when it reaches the top. */
export class Heap<T> {
  readonly #items: T[] = [];

  constructor(
    private readonly compare: (a: T, b: T) => number,
    private readonly isCurrent: (item: T) => boolean,
  ) {}

  /** The least item. */
  get top(): T | undefined {
    while (this.#items.length > 0 && !this.isCurrent(this.#items[0] as T)) this.#removeTop();
    return this.#items[0];
  }

  push(item: T): void {
    const items = this.#items;
    let i = items.length;
    while (i > 0) {
      const parent = (i - 1) >> 1;
      if (this.compare(items[parent] as T, item) <= 0) break;
      items[i] = items[parent] as T;
      i = parent;
    }
    items[i] = item;
  }

  pop(): T | undefined {
    const { top } = this;
    if (top !== undefined) this.#removeTop();
    return top;
  }

  #removeTop(): void {
    const items = this.#items;
    const last = items.pop() as T;
    if (items.length === 0) return;
    let i = 0;
    for (let child = 1; child < items.length; child = 2 * i + 1) {
      if (child + 1 < items.length && this.compare(items[child + 1] as T, items[child] as T) < 0) child++;
      if (this.compare(last, items[child] as T) <= 0) break;
      items[i] = items[child] as T;
      i = child;
    }
    items[i] = last;
  }
}

/**
 * Lets several copies of the library in one process work together. A bundler can include it more than once, and
 * `require` and `import` load different files.
 */

/** Makes `instanceof` true for the objects of this class in every copy. Subclasses of applications work as usual. */
export function shareClass(type: abstract new (...args: any[]) => object, name: string): void {
  const mark = Symbol.for(`starlingmesh.class.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, candidate: any): boolean {
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, candidate);
      return typeof candidate === 'object' && candidate !== null && mark in candidate;
    },
  });
}

/** Returns the value that the first copy has created under this name. */
export function shareValue<T>(name: string, create: () => T): T {
  const key = Symbol.for(`starlingmesh.value.${name}`);
  if (!(key in globalThis)) Object.defineProperty(globalThis, key, { value: create() });
  return Reflect.get(globalThis, key);
}

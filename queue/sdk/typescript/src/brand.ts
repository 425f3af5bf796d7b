/**
 * Makes instanceof accept the instances of a class from every copy of this package, because one process can load both
 * the ES module and the CommonJS build. A subclass keeps the usual test.
 */
export function brand(type: { readonly prototype: object }, name: string): void {
  const mark = Symbol.for(`tierq.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: object, value: unknown) {
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && mark in value;
    },
  });
}

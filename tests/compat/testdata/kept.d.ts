// Each of these types lists what breaks when the new type N replaces the old type O. None accepts only an empty list.

type Keys<T> = T extends unknown ? keyof T : never;
type Arguments<F> = F extends (...list: infer A) => unknown ? Required<A> : [];
type Option<A, I extends keyof A> = NonNullable<A[I]> extends string | number ? never : Keys<NonNullable<A[I]>>;
type Options<A> = { [I in keyof A & `${number}`]: I | Option<A, I> }[keyof A & `${number}`];

type None<T extends never> = T;

/** The members that N lacks, also optional ones. */
type Missing<O, N> = Exclude<Keys<O>, Keys<N>>;

/** The methods that have lost a parameter or an option. */
type Shortened<O, N> = {
  [K in keyof O & keyof N & string]-?: [Exclude<Options<Arguments<O[K]>>, Options<Arguments<N[K]>>>] extends [never] ? never : K;
}[keyof O & keyof N & string];

/** Options as a program writes them. It gets the entry in `replaces` from the library, so that one has the new type. */
type Written<T> = T extends unknown ? Omit<T, 'replaces'> : never;

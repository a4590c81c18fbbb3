// Removes the text from errors of the application and of its SQL driver, which may quote a personal value.
//
// What is left is the error's class and its stack frames. The library's own errors quote no value, and keep their text.
// Those of its own classes are known by that, and any other by `own`.

import { Park, RetryLater, SierraError } from "./errors.js";

const FRAME = /\n +at .*(?::\d+:\d+\)?|<anonymous>\)|\(index \d+\))$/gm;
const ownErrors = new WeakSet<object>();

/** Declares an error as the library's own. */
export function own<T>(error: T): T {
  if (typeof error === "object" && error !== null) ownErrors.add(error);
  return error;
}

/** Makes the library's own error for bad input. */
export function refusal(message: string): TypeError {
  return own(new TypeError(message));
}

export function isOwn(error: unknown): error is Error {
  const isOfOwnClass = inspected(() => [SierraError, Park, RetryLater].some((known) => error instanceof known));
  return isOfOwnClass || ownErrors.has(error as object);
}

/** Returns an error that is fit for logs and traces: this one, or else a copy without any foreign text or cause. */
export function redact(error: unknown): Error {
  if (isOwn(error) && (error.cause === undefined || (isOwn(error.cause) && error.cause.cause === undefined))) {
    return error;
  }
  const name = classOf(error);
  const Copy = Object.defineProperty(class extends Error {}, "name", { value: name });
  Copy.prototype.name = name;
  const copy = new Copy(isOwn(error) ? error.message : "");
  copy.stack = `${copy}${framesOf(error)}`;
  return own(copy);
}

/** Calls a hook around `next`. The hook sees only a redacted error, and the caller still gets the real one. */
export async function redactedFor<T>(hook: (next: () => Promise<T>) => Promise<T>, next: () => Promise<T>): Promise<T> {
  const originals = new Map<unknown, unknown>();
  const hide = (error: unknown) => {
    const shown = redact(error);
    originals.set(shown, error);
    throw shown;
  };
  try {
    return await hook(() => next().catch(hide));
  } catch (error) {
    throw originals.has(error) ? originals.get(error) : error;
  }
}

export function classOf(error: unknown): string {
  const name = inspected(() => (error as object).constructor.name.replace(/[^\w.@-]/g, "_").slice(0, 64));
  return name || "unknown";
}

/** Returns the lines of the stack that follow the message, each after a newline. */
export function framesOf(error: unknown): string {
  const frames = inspected(() => {
    const { message, stack = "" } = error as Error;
    const start = stack.indexOf(message);
    return start < 0 ? undefined : stack.slice(start + message.length).match(FRAME);
  });
  return frames?.join("") ?? "";
}

/** An application can throw anything, also a value that throws when it is looked at. */
export function inspected<T>(look: () => T): T | undefined {
  try {
    return look();
  } catch {
    return undefined;
  }
}

// Runs `Client.decide`: calls the application's function, commits its events, and repeats both after a conflict.
//
// The function reads through a view, which turns its reads into guards: conditions that the server checks at the
// commit. If the function stores nothing or throws, its guards are still checked, so that no refusal rests on stale
// data. After a few conflicts the loader waives that (`confirms`), since its reads are then linearizable. Tries are
// separated by random pauses of growing length, and share one deadline.
//
// With a `command`, the server records its id, so it takes effect once. Without one, only the request key, by which the
// server knows a repeated commit, keeps a delayed copy of one try from being stored beside a later try. A conflict
// isn't `isFinal` if such a copy could still be stored.
//
// The Contention lets this client's commands take turns on a busy stream. A position is an event's place in the global
// order, and `withJson` lets JSON.stringify take it although it is a bigint.

import { randomUUID } from "node:crypto";
import { type Appended, type Commit, commit } from "./committing.js";
import { Contention, type Turns } from "./contention.js";
import { ConflictError, ForgottenError, SierraError, UnavailableError, UnknownOutcomeError } from "./errors.js";
import { asEvents, type EventType, type NewEvent } from "./events.js";
import { withJson } from "./json.js";
import { Loader } from "./loading.js";
import type { CallOptions } from "./options.js";
import { type Located, locateRepeat } from "./recalling.js";
import type { Limits, Session } from "./session.js";
import { type Decided, GuardedView, type View } from "./view.js";
import { now, sleepUntil, unlessAborted } from "./waiting.js";

const PAUSE_MS_MAX = 50;

export type Decider<E extends EventType = EventType> = (view: View<E>) => Decided<E> | Promise<Decided<E>>;

export interface DecideOptions extends CallOptions {
  /** Makes it take effect once, however often it is submitted. The id is unique within the stream `scope`. */
  command?: { scope: string; id: string };
}

/**
 * The result of `decide`. A repeat has neither events nor versions, but the position of its first reply, or a later
 * one if that can't be found.
 */
export interface Outcome<E extends EventType = EventType> extends Appended, Located {
  events: NewEvent<E>[];
  isRepeat: boolean;
}

type Try = Commit & { events: NewEvent[] };

export async function decide(
  session: Session,
  turns: Turns,
  decider: Decider,
  options: DecideOptions,
): Promise<Outcome> {
  const { command, signal } = options;
  if (command !== undefined && ![command.scope, command.id].every((text) => text && typeof text === "string")) {
    throw new TypeError("a command needs two strings: an id, and as its scope the stream within which that is unique");
  }
  const limits = { deadline: session.deadline(), signal };
  const contention = new Contention(turns);
  const loader = new Loader(session, limits, contention);
  // A try of which a copy is unanswered. Without a command, later tries keep its key, which stops that copy.
  let doubtful: Try | undefined;
  try {
    for (let pauseMs = 1; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
      const view = new GuardedView(loader, session.codec);
      const tryOf = (events: NewEvent[]): Try => {
        const guards = events.length || loader.confirms ? view.guards() : [];
        const key = (events.length > 0 && !command && doubtful?.key) || randomUUID();
        return { events, guards, command, key, metadata: session.hooks.metadata?.() };
      };
      let { events, refusal } = await call(decider, view, limits);
      let request = tryOf(events);
      let result = await send(session, request, limits);
      if (result instanceof ForgottenError) {
        // This counts as the function's refusal, since the command may have been stored before the subject's erasure.
        [refusal, request] = [{ error: result }, tryOf([])];
        result = await send(session, request, limits);
      }
      const writes = request.events.length > 0;
      if (!(result instanceof SierraError)) {
        // The function may have refused only because it has seen the events of its own delayed copy.
        const late = !writes && !command && doubtful && (await send(session, doubtful, limits));
        if (late && !(late instanceof SierraError)) return withJson(late);
        if (result.isRepeat && command) {
          return withJson({ ...result, ...(await locateRepeat(session, result.position, command.scope, limits)) });
        }
        if (refusal) throw refusal.error;
        return withJson(result);
      }
      if (!(result instanceof ConflictError)) throw result;
      if (!result.isFinal) doubtful = request;
      await sleepUntil(Math.min(now() + Math.random() * pauseMs, limits.deadline), signal);
      if (writes && now() >= limits.deadline) throw result;
      loader.retry(result);
    }
  } catch (cause) {
    if (!doubtful || !(cause instanceof SierraError || signal?.aborted)) throw cause;
    throw new UnknownOutcomeError("A delayed copy of an earlier try may have taken effect", { cause });
  } finally {
    contention.end();
  }
}

/**
 * Commits one try, and returns a conflict or a forgotten subject as a value.
 * A command's id is sent even without events, because a repeated
 * command may refuse only for seeing its own first events.
 */
async function send(session: Session, request: Try, limits: Limits): Promise<Outcome | ConflictError | ForgottenError> {
  const { events, guards, command } = request;
  if (!events.length && !guards.length && !command) return { events, versions: [], position: 0n, isRepeat: false };
  try {
    const { versions, position, isRepeat } = await commit(session, request, limits);
    return { events: isRepeat ? [] : events, versions, position, isRepeat };
  } catch (error) {
    if (error instanceof ConflictError || error instanceof ForgottenError) return error;
    throw error;
  }
}

/** Calls the function. Its own error is a refusal, which counts only once its reads are confirmed. */
async function call(
  decider: Decider,
  view: View,
  { deadline, signal }: CallOptions & { deadline: number },
): Promise<{ events: NewEvent[]; refusal?: { error: unknown } }> {
  signal?.throwIfAborted();
  try {
    return { events: asEvents(await unlessAborted(decider(view), signal)) };
  } catch (error) {
    if (error instanceof UnavailableError && now() >= deadline) throw error;
    return { events: [], refusal: { error } };
  }
}
